# An image of the three programs, root certificates and time zones. In the unpacked release archive:
#   docker build -t etcd .
#   docker run -v etcd:/var/lib/etcd -p 2379:2379 etcd \
#     etcd --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://127.0.0.1:2379
FROM scratch
COPY image/ /
COPY etcd etcdctl etcdutl /usr/local/bin/
ENV PATH=/usr/local/bin
WORKDIR /var/lib/etcd
VOLUME /var/lib/etcd
EXPOSE 2379 2380
CMD ["etcd"]

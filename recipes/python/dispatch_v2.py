"""A console gives work to named workers in the v2 API: numbered keys, taken in their order.

python dispatch_v2.py work WORKER | send WORKER COMMAND
"""
import os
import sys
from typing import Callable

import etcd


def send(client: etcd.Client, worker: str, command: str) -> str:
    job = client.write('/dispatch/%s/todo' % worker, command, append=True)
    done = job.key.replace('/todo/', '/done/')
    answer = client.watch(done, index=job.createdIndex + 1, timeout=0)
    client.delete(done)
    return answer.value


def work(client: etcd.Client, worker: str, do: Callable[[str], str]) -> None:
    index = 1
    while True:
        try:
            todo = client.read('/dispatch/%s/todo' % worker, sorted=True)
            index = todo.etcd_index + 1
            for job in todo.leaves:
                if not job.dir:
                    client.write(job.key.replace('/todo/', '/done/'), do(job.value), ttl=60)
                    client.delete(job.key)
        except etcd.EtcdKeyNotFound as missing:
            index = missing.payload.get('index', index) + 1
        try:
            client.watch('/dispatch/%s/todo' % worker, index=index, recursive=True, timeout=0)
        except etcd.EtcdEventIndexCleared:
            # The index has left the history of 1000 events. The next listing finds all pending jobs anyway.
            pass


if __name__ == '__main__':
    host, port = os.environ.get('ETCDCTL_ENDPOINTS', 'http://127.0.0.1:2379').split(',')[0].split('/')[-1].split(':')
    client = etcd.Client(host=host, port=int(port), read_timeout=3600)
    if sys.argv[1] == 'work':
        work(client, sys.argv[2], str.upper)
    else:
        print(send(client, *sys.argv[2:]))

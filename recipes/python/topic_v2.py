"""Publish and subscribe in the v2 API. The server keeps the last 1000 events across all keys.

python topic_v2.py publish TOPIC TEXT
python topic_v2.py subscribe TOPIC [INDEX]    prints index and text; resume with the last index + 1
"""
import os
import sys
import time
from typing import Iterator

import etcd


def subscribe(client: etcd.Client, topic: str, index: int) -> Iterator[tuple[int, str]]:
    while True:
        try:
            event = client.watch('/topics/' + topic, index=index, timeout=60)
        except etcd.EtcdWatchTimedOut:
            continue
        except etcd.EtcdConnectionFailed:
            time.sleep(1)
            continue
        except etcd.EtcdEventIndexCleared:
            # Messages that have left the history are lost, except for the newest.
            try:
                newest = client.read('/topics/' + topic)
                if newest.modifiedIndex >= index:
                    yield newest.modifiedIndex, newest.value
                index = newest.etcd_index + 1
            except etcd.EtcdKeyNotFound as missing:
                index = missing.payload['index'] + 1
            continue
        index = event.modifiedIndex + 1
        yield event.modifiedIndex, event.value


if __name__ == '__main__':
    host, port = os.environ.get('ETCDCTL_ENDPOINTS', 'http://127.0.0.1:2379').split(',')[0].split('/')[-1].split(':')
    client = etcd.Client(host=host, port=int(port))
    if sys.argv[1] == 'publish':
        client.write('/topics/' + sys.argv[2], sys.argv[3])
    else:
        for index, text in subscribe(client, sys.argv[2], int((sys.argv[3:] or ['1'])[0])):
            print(index, text, flush=True)

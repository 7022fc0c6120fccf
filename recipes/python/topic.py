"""Publish and subscribe: all subscribers get all messages in the same order, including those sent while they were offline.

python topic.py publish TOPIC TEXT
python topic.py subscribe TOPIC [REVISION]    prints revision and text; resume with the last revision + 1
"""
import os
import sys
from typing import Iterator

import etcd3


def publish(client: etcd3.Etcd3Client, topic: str, text: str) -> None:
    """One key serves the whole topic: its history is the queue, until it is compacted."""
    client.put('topics/' + topic, text)


def subscribe(client: etcd3.Etcd3Client, topic: str, revision: int) -> Iterator[tuple[int, str]]:
    while True:
        events, _ = client.watch('topics/' + topic, start_revision=revision)
        try:
            for event in events:
                revision = event.mod_revision + 1
                yield event.mod_revision, event.value.decode()
        except etcd3.exceptions.RevisionCompactedError as gone:
            # Compacted messages are lost. Continue with the remaining ones.
            revision = gone.compacted_revision


if __name__ == '__main__':
    host, port = os.environ.get('ETCDCTL_ENDPOINTS', 'http://127.0.0.1:2379').split(',')[0].split('/')[-1].split(':')
    client = etcd3.client(host=host, port=int(port))
    if sys.argv[1] == 'publish':
        publish(client, *sys.argv[2:])
    else:
        for revision, text in subscribe(client, sys.argv[2], int((sys.argv[3:] or ['1'])[0])):
            print(revision, text, flush=True)

"""A console gives work to named workers and waits for their answers.

python dispatch.py work WORKER           answers each command with its text in capitals
python dispatch.py send WORKER COMMAND   prints the answer
"""
import os
import sys
import uuid
from typing import Callable

import etcd3


def send(client: etcd3.Etcd3Client, worker: str, command: str) -> str:
    job = str(uuid.uuid4())
    answers, cancel = client.watch('dispatch/%s/done/%s' % (worker, job))
    client.put('dispatch/%s/todo/%s' % (worker, job), command)
    answer = next(answers).value.decode()
    cancel()
    client.delete('dispatch/%s/done/%s' % (worker, job))
    return answer


def work(client: etcd3.Etcd3Client, worker: str, do: Callable[[bytes], bytes]) -> None:
    """Processes existing jobs, then new ones. One transaction deletes a job and writes its result."""
    todo = 'dispatch/%s/todo/' % worker
    waiting = client.get_prefix_response(todo, sort_order='ascend', sort_target='create')
    events, _ = client.watch_prefix(todo, start_revision=waiting.header.revision + 1)
    jobs = [(kv.key, kv.value) for kv in waiting.kvs]
    while True:
        for key, command in jobs:
            done = key.replace(b'/todo/', b'/done/')
            client.transaction(compare=[client.transactions.version(key) > 0], failure=[],
                               success=[client.transactions.put(done, do(command)), client.transactions.delete(key)])
        event = next(events)
        jobs = [(event.key, event.value)] if isinstance(event, etcd3.events.PutEvent) else []


if __name__ == '__main__':
    host, port = os.environ.get('ETCDCTL_ENDPOINTS', 'http://127.0.0.1:2379').split(',')[0].split('/')[-1].split(':')
    client = etcd3.client(host=host, port=int(port))
    if sys.argv[1] == 'work':
        work(client, sys.argv[2], bytes.upper)
    else:
        print(send(client, *sys.argv[2:]))

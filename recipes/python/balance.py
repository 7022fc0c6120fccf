"""Round-robin load balancing over live instances. A watch keeps their list current.

python balance.py NAME    reads lines and says which instance each one goes to (see ../shell/service)
"""
import itertools
import os
import sys
import threading
import time
from typing import Any, Optional

import etcd3


class Balancer:
    """The live instances of one service, updated by a watch that starts at the revision after the list."""

    def __init__(self, client: etcd3.Etcd3Client, name: str) -> None:
        self.client = client
        self.prefix = 'services/%s/' % name
        self.lock = threading.Lock()
        self.turns = itertools.count()
        self.load()

    def load(self) -> int:
        while True:
            try:
                response = self.client.get_prefix_response(self.prefix)
                with self.lock:
                    self.instances = {kv.key.decode(): kv.value.decode() for kv in response.kvs}
                after = response.header.revision + 1
                return self.client.add_watch_prefix_callback(self.prefix, self.follow, start_revision=after)
            except etcd3.exceptions.Etcd3Exception:
                time.sleep(1)

    def follow(self, response: Any) -> None:
        if isinstance(response, Exception):
            # The watch has ended. Restart it in another thread, because doing so in this callback would deadlock.
            threading.Thread(target=self.load, daemon=True).start()
            return
        with self.lock:
            for event in response.events:
                if isinstance(event, etcd3.events.PutEvent):
                    self.instances[event.key.decode()] = event.value.decode()
                else:
                    self.instances.pop(event.key.decode(), None)

    def pick(self) -> Optional[str]:
        with self.lock:
            live = sorted(self.instances.values())
        return live[next(self.turns) % len(live)] if live else None


if __name__ == '__main__':
    host, port = os.environ.get('ETCDCTL_ENDPOINTS', 'http://127.0.0.1:2379').split(',')[0].split('/')[-1].split(':')
    balancer = Balancer(etcd3.client(host=host, port=int(port)), sys.argv[1])
    for line in sys.stdin:
        print(line.strip(), '->', balancer.pick(), flush=True)

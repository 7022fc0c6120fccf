"""Round-robin load balancing over live instances in the v2 API. A watch keeps their list current.

python balance_v2.py NAME    reads lines and says which instance each one goes to (see ../shell/service-v2)
"""
import itertools
import os
import sys
import threading
import time
from typing import Optional

import etcd


class Balancer:
    """The live instances of one service, reloaded whenever one is added or removed."""

    def __init__(self, client: etcd.Client, name: str) -> None:
        self.client = client
        self.folder = '/services/' + name
        self.turns = itertools.count()
        after = self.load()
        threading.Thread(target=self.follow, args=[after], daemon=True).start()

    def load(self) -> int:
        """Returns the index of the next change."""
        try:
            listed = self.client.read(self.folder, sorted=True)
            self.live = [node.value for node in listed.leaves if not node.dir]
            return listed.etcd_index + 1
        except etcd.EtcdKeyNotFound as missing:
            self.live = []
            return missing.payload['index'] + 1

    def follow(self, after: int) -> None:
        while True:
            try:
                self.client.watch(self.folder, index=after, recursive=True, timeout=0)
                after = self.load()
            except etcd.EtcdEventIndexCleared:
                after = self.load()
            except etcd.EtcdException:
                time.sleep(1)

    def pick(self) -> Optional[str]:
        live = self.live
        return live[next(self.turns) % len(live)] if live else None


if __name__ == '__main__':
    host, port = os.environ.get('ETCDCTL_ENDPOINTS', 'http://127.0.0.1:2379').split(',')[0].split('/')[-1].split(':')
    balancer = Balancer(etcd.Client(host=host, port=int(port), read_timeout=3600), sys.argv[1])
    for line in sys.stdin:
        print(line.strip(), '->', balancer.pick(), flush=True)

"""Runs python-etcd, a client of the v2 API, against the server that QUORATE_AUTH_ENDPOINT names."""
import os
import threading
import uuid

import etcd
import pytest
from etcd.auth import Auth, EtcdRole, EtcdUser


def connect(**options):
    host, port = os.environ['QUORATE_AUTH_ENDPOINT'].rsplit(':', 1)
    return etcd.Client(host=host, port=int(port), read_timeout=30, **options)


@pytest.fixture
def client():
    return connect()


@pytest.fixture
def folder():
    return '/python/%s' % uuid.uuid4()


def test_write_read_delete(client, folder):
    written = client.write(folder + '/a', 'one')
    assert (written.action, written.newKey, written.value) == ('set', True, 'one')
    read = client.read(folder + '/a')
    assert read.value == 'one' and read.modifiedIndex == written.modifiedIndex and read.etcd_index >= read.modifiedIndex
    assert folder + '/a' in client and folder + '/b' not in client
    assert client.write(folder + '/a', 'zwei ✓')._prev_node.value == 'one'
    assert client.get(folder + '/a').value == 'zwei ✓'
    assert client.delete(folder + '/a')._prev_node.value == 'zwei ✓'
    with pytest.raises(etcd.EtcdKeyNotFound):
        client.read(folder + '/a')


def test_conditions(client, folder):
    key = folder + '/k'
    made = client.write(key, '1', prevExist=False)
    with pytest.raises(etcd.EtcdAlreadyExist):
        client.write(key, '2', prevExist=False)
    assert client.test_and_set(key, '2', '1').value == '2'
    with pytest.raises(etcd.EtcdCompareFailed):
        client.test_and_set(key, '3', '1')
    with pytest.raises(etcd.EtcdCompareFailed):
        client.write(key, '3', prevIndex=made.modifiedIndex)
    read = client.read(key)
    read.value = '3'
    assert client.update(read).value == '3'
    with pytest.raises(etcd.EtcdCompareFailed):
        client.delete(key, prevValue='2')
    assert client.pop(key).value == '3'


def test_directories_and_keys_in_order(client, folder):
    client.write(folder + '/d', None, dir=True)
    for value in ['a', 'b', 'c']:
        client.write(folder + '/queue', value, append=True)
    listed = client.read(folder, recursive=True, sorted=True)
    assert [child.value for child in listed.leaves if not child.dir] == ['a', 'b', 'c']
    with pytest.raises(etcd.EtcdNotFile):
        client.write(folder + '/d', 'x')
    with pytest.raises(etcd.EtcdDirNotEmpty):
        client.delete(folder + '/queue', dir=True)
    client.delete(folder, recursive=True)
    assert folder not in client


def test_times_to_live(client, folder):
    key = folder + '/k'
    assert client.write(key, 'v', ttl=60).ttl == 60
    assert 0 < client.refresh(key, ttl=100).ttl <= 100
    client.write(key, 'v', ttl=1)
    ended = client.watch(key, timeout=30)
    assert ended.action == 'expire' and ended._prev_node.value == 'v'


def test_watches(client, folder):
    first = client.write(folder + '/a', '1')
    client.write(folder + '/b', '2')
    assert client.watch(folder, index=first.modifiedIndex + 1, recursive=True).value == '2'
    with pytest.raises(etcd.EtcdWatchTimedOut):
        client.watch(folder + '/silent', timeout=0.2)
    events = connect().eternal_watch(folder, index=first.modifiedIndex, recursive=True)
    assert [next(events).value for _ in range(2)] == ['1', '2']
    client.delete(folder + '/a')
    assert next(events).action == 'delete'


def test_one_lock_for_many(client, folder):
    inside, most = [0], [0]

    def work():
        lock = etcd.Lock(connect(), folder.replace('/', '-'))
        for _ in range(3):
            assert lock.acquire(blocking=True, lock_ttl=60)
            inside[0] += 1
            most[0] = max(most[0], inside[0])
            inside[0] -= 1
            lock.release()

    workers = [threading.Thread(target=work) for _ in range(3)]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
    assert most[0] == 1


def test_cluster_and_statistics(client):
    members = list(client.members.values())
    assert len(members) == 1 and client.leader['name'] == members[0]['name']
    assert client.machines == members[0]['clientURLs']
    assert client.stats['state'] == 'StateLeader' and client.leader_stats['followers'] == {}
    before = client.store_stats['setsSuccess']
    client.write('/python-counted', 'x')
    assert client.store_stats['setsSuccess'] == before + 1
    assert client.version and client.cluster_version


def test_users_and_roles(client):
    role = EtcdRole(client, 'reader')
    role.grant('/python-open/*', 'R')
    role.write()
    for name, roles in [('root', ['root']), ('u', ['reader'])]:
        user = EtcdUser(client, name)
        user.roles, user.password = roles, name + '-pw'
        user.write()
    client.write('/python-open/k', 'v')
    root, reader = connect(username='root', password='root-pw'), connect(username='u', password='u-pw')
    Auth(client).active = True
    try:
        assert reader.read('/python-open/k').value == 'v'
        with pytest.raises(etcd.EtcdInsufficientPermissions):
            reader.write('/python-open/k', 'w')
        with pytest.raises(etcd.EtcdInsufficientPermissions):
            Auth(reader).active = False
        assert root.write('/python-open/k', 'w').value == 'w'
        assert [role['role'] for role in EtcdRole(root, 'reader').names] == ['guest', 'reader', 'root']
    finally:
        Auth(root).active = False

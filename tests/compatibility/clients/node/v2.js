// Runs the Node client node-etcd, which speaks the v2 API, against the server that QUORATE_AUTH_ENDPOINT names.
'use strict';
const { test } = require('node:test');
const assert = require('node:assert');
const crypto = require('node:crypto');
const { once } = require('node:events');
const Etcd = require('node-etcd');

const etcd = new Etcd(`http://${process.env.QUORATE_AUTH_ENDPOINT}`, { timeout: 30000 });
const folder = () => `node/${crypto.randomUUID()}`;
// Calls end with (error, body, headers).
const call = (name, ...words) => new Promise((resolve, reject) => {
  etcd[name](...words, (error, body, headers) => (error ? reject(error) : resolve({ ...body, headers })));
});
const refused = (code, name, ...words) => assert.rejects(call(name, ...words), (error) => error.errorCode === code);

test('set, get, del', async () => {
  const key = `${folder()}/a b`;
  const made = await call('set', key, 'one');
  assert.deepStrictEqual([made.action, made.node.value, made.node.key], ['set', 'one', `/${key}`]);
  assert.ok(Number(made.headers['x-etcd-index']) >= made.node.modifiedIndex);
  assert.strictEqual((await call('get', key)).node.value, 'one');
  assert.strictEqual((await call('del', key)).prevNode.value, 'one');
  await refused(100, 'get', key);
});

test('the calls that wait for their answer', () => {
  const key = `${folder()}/k`;
  assert.strictEqual(etcd.setSync(key, 'v').body.node.value, 'v');
  assert.strictEqual(etcd.getSync(key).body.node.value, 'v');
  assert.strictEqual(etcd.delSync(key).body.action, 'delete');
  assert.strictEqual(etcd.getSync(key).err.errorCode, 100);
});

test('conditions', async () => {
  const key = `${folder()}/k`;
  await call('set', key, '1', { prevExist: false });
  await refused(105, 'set', key, '2', { prevExist: false });
  assert.strictEqual((await call('compareAndSwap', key, '2', '1')).action, 'compareAndSwap');
  await refused(101, 'compareAndSwap', key, '3', '1');
  await refused(101, 'compareAndDelete', key, '1');
  assert.strictEqual((await call('compareAndDelete', key, '2')).action, 'compareAndDelete');
});

test('directories, and keys in order', async () => {
  const top = folder();
  await call('mkdir', `${top}/d`);
  for (const value of ['a', 'b', 'c']) await call('create', `${top}/queue`, value);
  const { node } = await call('get', `${top}/queue`, { recursive: true, sorted: true });
  assert.deepStrictEqual(node.nodes.map((one) => one.value), ['a', 'b', 'c']);
  await refused(108, 'rmdir', `${top}/queue`);
  await call('rmdir', `${top}/d`);
  await call('rmdir', top, { recursive: true });
  await refused(100, 'get', top);
});

test('one event after the other, and those of before', async () => {
  const top = folder();
  const first = await call('set', `${top}/a`, '1');
  await call('set', `${top}/b`, '2', { ttl: 1 });
  const after = await call('watchIndex', top, first.node.modifiedIndex + 1, { recursive: true });
  assert.strictEqual(after.node.value, '2');
  const watcher = etcd.watcher(top, first.node.modifiedIndex, { recursive: true });
  const seen = [];
  watcher.on('change', (event) => seen.push(event.action));
  await once(watcher, 'expire');
  const deleted = once(watcher, 'delete');
  await call('del', `${top}/a`);
  await deleted;
  watcher.stop();
  assert.deepStrictEqual(seen, ['set', 'set', 'expire', 'delete']);
});

test('the cluster', async () => {
  const self = await call('selfStats');
  assert.strictEqual(self.state, 'StateLeader');
  assert.strictEqual((await call('leaderStats')).leader, self.id);
  assert.match((await call('version')).etcdserver, /^3\./);
});

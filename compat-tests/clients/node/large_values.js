'use strict';
// Steps that read and write large values together, each on a new direct connection, whose socket buffers are still small.

const { Events, ROOT, check, wait, zookeeper } = require('./harness');

const MB = 1000000;
const EVENTS = 6000;
const CREATES_PER_MULTI = 1000;
const WRITES_DURING_EVENTS = 6;

function range(first, count) {
  return Array.from({ length: count }, (_, index) => first + index);
}

// The data of a version. The period is a prime number, so that a misplaced block changes the data.
function value(version, size) {
  return Buffer.alloc(size, Buffer.from(range(version, 251).map((number) => number % 251)));
}

async function read(client, path, version, size) {
  const [data, stat] = await client.call('getData', path);
  check('version read', stat.version, version);
  check(`the data of version ${version} is intact`, data.equals(value(version, size)), true);
}

async function write(client, path, version, size) {
  check('version written', (await client.set(path, value(version, size))).version, version);
}

async function readThenWrite(bench, name, { reads, writes, size, earlierRounds = 0 }) {
  const path = `${ROOT}/${name}`;
  await (await bench.client()).create(path, value(0, size));
  const client = await bench.client();
  for (const version of range(1, earlierRounds)) {
    await write(client, path, version, size);
    await read(client, path, version, size);
  }
  await Promise.all([
    ...range(0, reads).map(() => read(client, path, earlierRounds, size)),
    ...range(earlierRounds + 1, writes).map((version) => write(client, path, version, size)),
  ]);
  await read(client, path, earlierRounds + writes, size);
  await client.remove(path);
}

function large_values_get_and_set(bench) {
  return readThenWrite(bench, 'get-and-set', { reads: 1, writes: 1, size: MB });
}

function large_values_ten_and_ten(bench) {
  return readThenWrite(bench, 'ten-and-ten', { reads: 10, writes: 10, size: MB / 2 });
}

function large_values_after_8_mb(bench) {
  return readThenWrite(bench, 'after-8-mb', { reads: 10, writes: 10, size: MB, earlierRounds: 4 });
}

function large_values_eight_and_four(bench) {
  return readThenWrite(bench, 'eight-and-four', { reads: 8, writes: 4, size: 900000 });
}

// The end of one session deletes all watched znodes at once.
async function large_values_and_events(bench) {
  const path = `${ROOT}/burst`;
  const owner = await bench.client();
  await owner.create(path);
  // ZooKeeper hashes a parent's data for each change of a child, so the large value has no children.
  const parent = await owner.create(`${path}-parent`);
  const watched = range(0, EVENTS).map((number) => `${parent}/${String(number).padStart(80, '0')}`);
  for (let first = 0; first < EVENTS; first += CREATES_PER_MULTI) {
    const batch = watched.slice(first, first + CREATES_PER_MULTI);
    const { error } = await owner.commit((multi) => batch.forEach((child) => multi.create(child, zookeeper.CreateMode.EPHEMERAL)));
    check('error of the multi', error, null);
  }
  // On a busy machine, the preparation alone takes many seconds.
  console.log('next part');
  const client = await bench.client();
  const events = new Events();
  const stats = await Promise.all(watched.map((child) => client.exists(child, events.watcher())));
  check('all znodes exist', stats.every(Boolean), true);
  const writes = range(1, WRITES_DURING_EVENTS).map((version) => write(client, path, version, MB));
  owner.close();
  await Promise.all([...writes, wait('all events', () => events.length >= EVENTS)]);
  await read(client, path, WRITES_DURING_EVENTS, MB);
  await client.remove(path);
  const wanted = watched.map((child) => ['NODE_DELETED', child]);
  check('each znode has one event', Array.from(events).sort().join() === wanted.join(), true);
}

module.exports = [large_values_get_and_set, large_values_ten_and_ten, large_values_after_8_mb, large_values_eight_and_four,
  large_values_and_events];

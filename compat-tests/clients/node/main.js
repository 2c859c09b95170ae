'use strict';
// The Node client against one server: main.js SERVER PROXY-CONTROL. ../scenario_process.py describes the output.

const { Bench } = require('./harness');

async function main() {
  const bench = new Bench(process.argv[2], process.argv[3]);
  const { steps, leader_change } = require('./sessions');
  for (const run of [...require('./basics'), ...steps, ...require('./story'), ...require('./large_values'), leader_change]) {
    await bench.step(run.name, run);
  }
  console.log('done');
  process.exit(bench.failed ? 1 : 0);
}

main();

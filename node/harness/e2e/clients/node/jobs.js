'use strict';
// Does the jobs of TestDriverValues with a driver. values_program_test.go describes them.
const { tell } = require('./checks');

// A way to write takes the job and its rows. A way to read takes the job, and returns what `for await` reads rows from.
async function serve({ connect, toDriver, fromDriver, write, read, first = {} }) {
  console.log('ways', JSON.stringify({ write: Object.keys(write), read: Object.keys(read), first: Object.keys(first) }));
  for (;;) {
    const job = JSON.parse(await tell('next'));
    try {
      if (job.do === 'connect') {
        await connect(job);
      } else if (job.do === 'write') {
        await write[job.way](job, job.rows?.map((row) => row.map((v, i) => toDriver(job.columns[i].type, v))));
      } else {
        await report(job, await (read[job.way] ?? first[job.way])(job), fromDriver);
      }
      console.log('ok');
    } catch (e) {
      console.log('fail', String(e.stack).replaceAll('\n', ' | ').slice(0, 2000));
    }
  }
}

async function report(job, rows, fromDriver) {
  const types = Object.fromEntries(job.columns.map((column) => [column.name, column.type]));
  let pause = job.pause;
  for await (const row of rows) {
    const values = Object.entries(row).map(([name, v]) => [name, fromDriver(types[name], v)]);
    console.log('row', JSON.stringify(Object.fromEntries(values)));
    if (pause) await tell('alter');
    pause = false;
  }
}

// inTurn waits for each call before it makes the next.
async function inTurn(items, call) {
  for (const item of items) await call(item);
}

module.exports = { serve, inTurn };

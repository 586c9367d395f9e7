// Three real nodes with the demo's flights, and a client that keeps them busy.
import assert from 'node:assert/strict';
import {execFileSync, spawn} from 'node:child_process';
import {once} from 'node:events';
import {mkdtempSync, readFileSync, rmSync} from 'node:fs';
import {tmpdir} from 'node:os';
import {setTimeout as pause} from 'node:timers/promises';

const dataset = name => readFileSync(new URL(`../../../testdata/nycflights13/${name}`, import.meta.url));

// startCluster starts nodes on some addresses. They are killed when this process exits.
export async function startCluster(binary, hosts, ...firstSettings) {
  const dir = mkdtempSync(`${tmpdir()}/nodedb-console-`);
  const processes = [];
  process.on('exit', () => {
    for (const node of processes) node.kill('SIGKILL');
    rmSync(dir, {recursive: true, maxRetries: 5});
  });
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

  const start = (i, ...settings) => new Promise((up, failed) => {
    const flags = ['--listen', hosts[i], '--data', `${dir}/${i}`, '--rack', `rack${i + 1}`, '--join', hosts.join()];
    let log = '';
    processes[i] = spawn(binary, ['start', ...flags, ...settings], {stdio: ['ignore', 'ignore', 'pipe']});
    processes[i].stderr.on('data', text => {
      log = log.slice(-4000) + text;
      if (log.includes('node is up')) up();
    });
    processes[i].on('exit', () => failed(new Error(`${hosts[i]} did not start: ${log}`)));
  });
  async function kill(i) {
    processes[i].kill('SIGKILL');
    await once(processes[i], 'exit');
  }
  // post runs a statement, and returns the text of the response.
  async function post(cql, host = hosts[0]) {
    const request = {method: 'POST', headers: {'Content-Type': 'application/json'}, body: JSON.stringify({cql})};
    return (await fetch(`http://${host}:8181/v1/query`, request)).text();
  }
  // execute runs a statement that must succeed.
  async function execute(cql) {
    const answer = JSON.parse(await post(cql));
    assert(!answer.detail, `${cql}: ${answer.detail}`);
    return answer;
  }
  await Promise.all(hosts.map((_, i) => start(i, ...firstSettings)));
  return {hosts, dir, start, kill, post, execute};
}

// loadFlights fills nyc.airlines, and nyc.flights with every nth flight of the demo.
export async function loadFlights({hosts, execute}, nth) {
  await execute("CREATE KEYSPACE nyc WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 3}");
  await execute('CREATE TABLE nyc.airlines (carrier text PRIMARY KEY, name text)');
  await execute(`CREATE TABLE nyc.flights (origin text, day date, sched_dep_time int, carrier text, flight int,
    tailnum text, dest text, dep_time int, dep_delay int, sched_arr_time int, arr_time int, arr_delay int, air_time int,
    distance int, hour int, minute int, time_hour timestamp,
    PRIMARY KEY ((origin, day), sched_dep_time, carrier, flight))`);
  const csv = execFileSync('zstd', ['-dc'], {input: dataset('flights.csv.zst'), maxBuffer: 2 ** 26}).toString();
  const [header, ...lines] = csv.trim().split('\n');
  const withDate = line => line.replace(/^(\d+),(\d+),(\d+)/, (_, ...date) =>
    date.slice(0, 3).map(part => part.padStart(2, '0')).join('-'));
  const flights = [header.replace('year,month,', ''), ...lines.filter((_, i) => i % nth === 0).map(withDate)];
  for (const [table, body] of [['airlines', dataset('airlines.csv')], ['flights', flights.join('\n')]]) {
    const request = {method: 'POST', headers: {'Content-Type': 'text/csv'}, body};
    const answer = await fetch(`http://${hosts[0]}:8181/v1/load/nyc/${table}`, request);
    assert(answer.ok, await answer.text());
  }
}

// keepBusy reads nyc.flights and writes nyc.bookings through every node until the process exits.
export async function keepBusy({hosts, post, execute}) {
  await execute('CREATE TABLE nyc.bookings (id int PRIMARY KEY, seats int)');
  const read = "SELECT * FROM nyc.flights WHERE origin = 'JFK' AND day = '2013-07-04' LIMIT 5";
  hosts.forEach(async host => {
    for (let i = 0; ; i++) {
      const statement = i % 3 ? read : `INSERT INTO nyc.bookings (id, seats) VALUES (${i}, 2)`;
      await post(statement, host).catch(() => {}); // a script may have killed the node
      await pause(40);
    }
  });
}

// The chart of a series table, from the schema panel.
import assert from 'node:assert/strict';
import {helpers} from './query.mjs';

export default async function series(context) {
  const {page, open, execute, button, chart, script, inspect} = helpers(context);
  await execute(`CREATE TABLE nyc."Rain" ("Gauge" text, "At" timestamp, hour int, mm double, PRIMARY KEY ("Gauge", "At"))
    WITH series = {'window': '30d'}`);
  await execute(`INSERT INTO nyc."Rain" ("Gauge", "At", hour, mm)
    SELECT 'g' || n % 2, timestamp '2013-01-01' + n * interval '1 hour', n % 24, n / 24 FROM generate_series(0, 4799) AS n`);
  await open('Query');
  await button('Refresh the schema').click();
  await button('Chart nyc."Rain" over time').click();
  const {label, data} = await chart();
  assert.equal(label, 'line chart of g0, g1 by At, 200 points');
  assert.deepEqual(data[1].slice(0, 3), [0, 1, 2]);
  assert.match(await script(), /time_bucket\('1 day', "At"\)/);
  assert.equal(await page.getByRole('button', {name: /^Chart nyc\./}).count(), 1); // other tables have none
  await inspect('series-chart');
  await button('Table').click();
  await execute('DROP TABLE nyc."Rain"');
}

// The query page of a node with sql_enabled: false. This script leaves the first node that way, so it runs last.
import assert from 'node:assert/strict';
import {helpers} from './query.mjs';

export default async function (context) {
  const {page, hosts, button, run, refused, kill, start, inspect} = helpers(context);
  await page.goto('about:blank');
  await kill(0);
  await start(0, '--sql-enabled=false');
  await page.goto(`http://${hosts[0]}:8181/#query`);
  await refused(/^SQL is disabled on this node/); // the only request that may fail
  assert(await button('Explain').isDisabled());
  await button('Refresh the schema').click();
  await run('SELECT release_version FROM system.local', /CQL engine\.$/);
  assert.equal(await page.getByText('Views are not listed').count(), 0);
  await inspect('query-nosql');
}

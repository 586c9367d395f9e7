// The console of 100 nodes in three racks. The answers of the test's cluster are edited on their way.
import assert from 'node:assert/strict';

const troubles = {
  17: {state: 'down', unreported: true, data_bytes: 0, pending_hints: 48210},
  62: {state: 'down', unreported: true, data_bytes: 0, pending_hints: 950},
  40: {disk_stalled: true},
  99: {state: 'joining'},
};
const hundred = like => Array.from({length: 100}, (_, i) => ({
  ...like, address: `10.0.0.${i + 1}`, rack: `rack${1 + i % 3}`, state: 'up', unreported: false, pending_hints: 0, owns: .01,
  data_bytes: (400 + i) * 2 ** 30, positions: Array.from({length: 16}, (_, k) => ((16 * i + k) * .618034 % 1 - .5) * 2 ** 64),
  ...troubles[i],
}));

export default async function ({page, see, open, inspect}) {
  const edit = (path, change) => page.route(`**/v1/${path}`, async route => {
    const response = await route.fetch();
    await route.fulfill({response, json: change(await response.json())});
  });
  await edit('node', answer => ({...answer, members: hundred(answer.members[0])}));
  await edit('doctor', answer => ({...answer, findings: hundred({}).map(m =>
    ({check: 'swap', severity: 'warning', subject: m.address, problem: 'has 1 GiB in swap', fix: 'Turn swap off.'}))}));
  await open('Nodes');
  for (const text of ['Fault tolerance', 'need attention: 4 of 100', '31 of 33']) await see(text);
  const rows = page.getByRole('group', {name: 'Nodes', exact: true}).locator('tbody tr');
  assert.match(await rows.first().textContent(), /disk stalled/);
  await inspect('large');
  await page.getByRole('link', {name: 'List all 100 nodes'}).click();
  await see('List only the nodes');
  assert.equal(await rows.count(), 100);
  await page.evaluate("location.hash = '#cluster'");
  await see('has 99 more findings');
  await edit('ring', answer => ({...answer, nodes: [...answer.nodes, {...hundred({})[17], emptied: true}]}));
  await page.locator('.banner').getByText('10.0.0.18 has lost its data').click();
  await see('Restart it with --replace 10.0.0.18');
  await page.unrouteAll({behavior: 'wait'});
}

// The Nodes page after a failover. The test's cluster has one datacenter, so the answers are edited on their way.
export default async function ({page, see, open, inspect}) {
  const edit = (path, change) => page.route(`**/v1/${path}`, async route => {
    const response = await route.fetch();
    await route.fulfill({response, json: change(await response.json())});
  });
  await edit('node', answer => ({
    ...answer,
    members: answer.members.map((m, i) => ({...m, dc: i ? 'east' : 'west'})),
    datacenters: [
      {name: 'east', status: 'active', links: [{to: 'west', round_trip_seconds: .08, lag_seconds: 90}]},
      {name: 'west', status: 'standby', links: [{to: 'east', lag_seconds: 0}]},
    ],
    broken_links: [{from: '10.0.0.1', to: '10.0.0.2'}],
  }));
  await edit('doctor', answer => ({...answer, exposures: [{
    keyspaces: Array.from({length: 1000}, (_, i) => `k${i}`),
    outages: [{datacenters: ['east'], levels: ['QUORUM', 'ALL'], writes: true, schema_changes: true, failover: 'may_lose'}],
  }]}));
  await open('Nodes');
  for (const text of ['standby', '80 ms', '1.5 min', '10.0.0.1 cannot reach 10.0.0.2', 'and 990 more', 'may lose writes']) await see(text);
  await inspect('datacenters');
  await page.unrouteAll({behavior: 'wait'});
}

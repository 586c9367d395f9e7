// The overview, while a node is killed.
import assert from 'node:assert/strict';

export default async function ({page, hosts, kill, start, see, open, inspect}) {
  await open('Cluster');
  await see('3 of 3 up');
  const killed = Date.now();
  await kill(2);
  await page.locator('strong.down').waitFor();
  const noticed = Date.now() - killed;
  assert(noticed < 5000, `a killed node was red after ${noticed} ms`);
  await see(`nodedb remove ${hosts[2]}`);
  await inspect('cluster');
  await start(2);
}

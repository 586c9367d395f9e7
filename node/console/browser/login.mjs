// The login page, the role's name, the logout, and a login that ends. This script has its own node.
import assert from 'node:assert/strict';
import {helpers} from './query.mjs';

// logIn fills in the login page, and accepts the lines that Chromium logs for responses with status 401.
export async function logIn({page, errors}, role, password) {
  await page.getByLabel('Role').fill(role);
  await page.getByLabel('Password').fill(password);
  await page.getByLabel('Password').press('Enter');
  await page.getByTitle('Your role').getByText(role).waitFor();
  for (const error of errors.splice(0)) assert.match(error, /status of 401/);
}

export default async function (context) {
  const {page, hosts, errors, open, see, inspect, button, run, script} = helpers(context);
  const [role, password] = ['Zoë', 'pä:ss wörd€'];
  const own = await context.startSingle();
  const url = `http://${own.hosts[0]}:8181/`;
  await own.execute(`CREATE ROLE "${role}" WITH PASSWORD = '${password}' AND LOGIN = true AND SUPERUSER = true`);
  await own.kill(0);
  await own.start(0, '--authenticator=PasswordAuthenticator', '--authorizer=CassandraAuthorizer');
  const challenges = new Set(); // for Basic, the browser would show its own dialog
  const noteChallenge = response => response.status() === 401 && challenges.add(response.headers()['www-authenticate']);
  page.context().on('response', noteChallenge);

  await page.goto(`${url}#query`);
  await page.getByLabel('Role').fill(role);
  await page.getByLabel('Password').fill('wrong');
  await button('Log in').click();
  await page.getByRole('alert').getByText('incorrect').waitFor();
  await inspect('login');
  await logIn(context, role, password);
  await run("SELECT 'private' AS note", /^1 row/);
  await inspect('logged-in');
  assert(!(await page.evaluate('JSON.stringify([localStorage, sessionStorage, document.cookie])')).includes(password));
  await page.locator('input[type=file]').setInputFiles({name: 'a.csv', mimeType: 'text/csv', buffer: Buffer.from('a,b\n1,2\n')});
  await see('Nothing is written yet');
  await button('Close').click();
  const [metrics] = await Promise.all([page.waitForEvent('popup'), page.getByRole('link', {name: 'Prometheus metrics'}).click()]);
  await metrics.getByText('nodedb_').waitFor();
  await metrics.close();

  // A new password ends the token. The draft is still there after the next login.
  await run('SELECT 1', /^1 row/);
  const headers = {Authorization: `Basic ${Buffer.from(`${role}:${password}`).toString('base64')}`};
  const body = JSON.stringify({cql: `ALTER ROLE "${role}" WITH PASSWORD = 'new'`});
  assert((await fetch(`${url}v1/query`, {method: 'POST', headers: {...headers, 'Content-Type': 'application/json'}, body})).ok);
  await see('Your login has ended');
  await logIn(context, role, 'new');
  assert.equal(await script(), 'SELECT 1');

  // Behind a load balancer, other nodes may refuse the token. The password in the page's memory then replaces it.
  const refuseTokens = route => route.request().headers().authorization?.startsWith('Bearer')
    ? route.fulfill({status: 401, headers: {'WWW-Authenticate': 'Bearer realm="nodedb"'}, json: {}}) : route.fallback();
  await page.route('**/v1/**', refuseTokens);
  await run('SELECT 1 UNION SELECT 2', /^2 rows/);
  await page.reload();
  await see('Your login has ended');
  await logIn(context, role, 'new');
  await run('SELECT 1', /^1 row/);
  const stored = await page.evaluate('JSON.stringify([localStorage, sessionStorage, history.state, document.cookie])');
  assert(!stored.includes(Buffer.from(`${role}:new`).toString('base64')));
  await page.unroute('**/v1/**');

  // A logout reaches every tab, and leaves neither the token nor the editor's history.
  const other = await page.context().newPage();
  await other.goto(url);
  const token = await other.evaluate("JSON.parse(localStorage['login /']).token");
  const ended = other.waitForResponse(response => response.url().endsWith('/v1/logout'));
  await other.getByRole('button', {name: 'Log out'}).click();
  await ended;
  assert.equal((await fetch(new URL('/v1/schema', url), {headers: {Authorization: `Bearer ${token}`}})).status, 401);
  for (const tab of [other, page]) {
    await tab.getByRole('heading', {name: 'Log in'}).waitFor();
    assert.doesNotMatch(await tab.evaluate('JSON.stringify([localStorage, sessionStorage])'), /token|private/);
    assert.equal(await tab.evaluate("fetch('v1/schema', {headers: {'Nodedb-Console': '1'}}).then(r => r.status)"), 401);
  }
  await other.close();
  assert.deepEqual([...challenges], ['Bearer realm="nodedb"']);
  page.context().off('response', noteChallenge);

  await page.goto(`http://${hosts[0]}:8181/`);
  await open('Overview');
  assert.equal(await button('Log out').count(), 0);
  for (const error of errors.splice(0)) assert.match(error, /status of 401/);
  await own.kill(0);
}

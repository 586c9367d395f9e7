// The overview and the pages of nodes, while a node is killed and started again.
import assert from 'node:assert/strict';

// loneValueIsDrawn charts what an idle cluster has after one slow request, and looks for it on the canvas.
const loneValueIsDrawn = page => page.evaluate(async () => {
  const {timeChart} = await import(`${globalThis.location.origin}/console/timechart.js`);
  const {element, update} = timeChart({label: 'One value'});
  const times = Array.from({length: 300}, (_, i) => 1700000000 + 2 * i);
  globalThis.document.body.append(element);
  update({times, series: [{label: 'p99', values: times.map((_, i) => i === 77 ? 21 : null)}]});
  while (element.chart?.status !== 1) await new Promise(globalThis.requestAnimationFrame);
  const {ctx, valToPos} = element.chart;
  const [, , , opacity] = ctx.getImageData(valToPos(times[77], 'x', true), valToPos(21, 'y', true), 1, 1).data;
  element.remove();
  return opacity > 0;
});

export default async function ({page, hosts, kill, start, post, see, open, inspect}) {
  // drawn returns the lines of a chart, as the chart library has them.
  const drawn = name => page.locator('nodedb-plot').filter({has: page.getByRole('img', {name})}).evaluate(({chart}) =>
    Object.fromEntries(chart.series.map(({label}, i) => [label, chart.data[i]])));
  const legend = (name, text) => page.locator('section', {has: page.getByRole('img', {name})}).getByText(text).first().waitFor();
  const figure = title => page.locator('.figures div', {hasText: title});
  const choose = name => page.getByRole('button', {name, exact: true}).press('Enter');
  const victim = hosts[2];
  const banner = page.locator('.banner');
  async function hasOneBanner(name) {
    await banner.getByText(`Node ${victim} is down. Reads and writes at QUORUM continue.`).waitFor();
    await inspect(`${name}-down`);
    assert.equal(await banner.count(), 1);
  }

  await open('Overview');
  await choose('2 min');
  await figure('Nodes responding').getByText('3 of 3').waitFor();
  await figure('Requests per second').getByText(/^[1-9]/).waitFor();
  await figure('p99').getByText(/^[\d.]+ (µs|ms|s)$/).waitFor();
  await post('CREATE TABLE nyc.gates (id int PRIMARY KEY)'); // the earlier changes may be older than the time range
  await see('table nyc.gates created');
  await post('SELECT * FROM nyc.nothing');
  await legend('Errors', 'invalid');
  assert.equal(await page.locator('.banner').count(), 0);
  await inspect('overview');
  assert(await loneValueIsDrawn(page), 'a value between two gaps is invisible');

  await open('Nodes');
  await see('3 of 3 nodes up');
  const killed = Date.now();
  await kill(2);
  await page.locator('.rack', {hasText: 'rack3'}).locator('strong.down').waitFor();
  const noticed = Date.now() - killed;
  assert(noticed < 5000, `a killed node was red after ${noticed} ms`);
  await hasOneBanner('nodes');
  await open('Tables');
  await see(`The sizes leave out ${victim}.`);
  await hasOneBanner('tables');
  assert.equal(await page.locator('main :is(.warning, .fault, .down):visible').count(), 0);

  await open('Overview');
  await see(`Node ${victim} went down, as seen by 2 nodes`);
  await page.locator('.finding').getByText(`${victim} is down`).click();
  await see(`nodedb remove ${victim}`);
  await hasOneBanner('overview');
  assert(await banner.getByText('Start the node').isHidden());
  await banner.locator('summary').click();
  await page.waitForResponse('**/v1/ring');
  await page.waitForResponse('**/v1/ring'); // the details stay open when the banner is refreshed
  assert(await banner.getByText('Start the node').isVisible());

  const restarted = Date.now();
  await start(2);
  await see(`Node ${victim} restarted`);
  await see(`Node ${victim} is up again`);
  await banner.waitFor({state: 'detached'});
  await see('Shaded periods lack');
  const lines = await drawn('Requests by node');
  const during = (from, to) => lines[victim].filter((_, i) => from < 1000 * lines.Time[i] && 1000 * lines.Time[i] < to);
  assert(during(killed - 6000, killed).some(rate => rate > 0), 'the samples from before the kill are lost');
  assert.deepEqual([...new Set(during(killed + 1000, restarted))], [null], 'the line has no gap');
  await inspect('overview-back');

  const plot = await page.locator('.u-over').first().boundingBox();
  await page.mouse.move(plot.x + plot.width / 2, plot.y + 20);
  await page.mouse.down();
  await page.mouse.move(plot.x + plot.width - 10, plot.y + 20, {steps: 3});
  await page.mouse.up();
  await see(/^Until /);
  await page.reload();
  await see(/^Until /);
  await choose('1 d');
  await see('Live, in steps of 5 min');
  await choose('2 min');
  await choose('Earlier');
  await see(/^Until .* in steps of 2 s/);

  await open('Nodes');
  await page.getByRole('link', {name: victim}).press('Enter');
  await page.getByRole('heading', {name: victim}).and(page.locator(':focus')).waitFor();
  await see(`Node ${victim} went down`);
  await page.getByRole('link', {name: 'nyc.flights'}).waitFor();
  await inspect('node');
}

// Measures the time from a navigation to the drawn page: `scale.js ADDRESS TRACE`.

const assert = require('node:assert/strict');
const { run } = require('./chromium.js');

const [address, trace] = process.argv.slice(2);
const LOADS = 5;

const minutesAgo = minutes => new Date(Date.now() - minutes * 60_000).toISOString();
const SPIKE = `since=${minutesAgo(730)}&until=${minutesAgo(720)}`;

const PAGES = [
  ['a trace of 10,000 spans', `trace?id=${trace}`, '/ 10000'],
  ['100,000 keys, their root', 'keys', '/data/'],
  ['100,000 keys, their prefix', 'keys?prefix=/data/', 'value 99'],
  ['1,000 instances', 'service?name=many', '/ 1000'],
  ['charts of a day', 'charts?service=shop-0&since=24h', 'Traces of the peak'],
  ['charts of a route and a version', 'charts?service=shop-0&route=GET+/route-0&version=1&since=24h', 'Traces of the peak'],
  ['the newest traces', 'traces', 'Next'],
  ['failed traces of a spike', `traces?service=shop-0&status=error&${SPIKE}`, 'GET /route-'],
  ['slow traces of a spike', `traces?service=shop-0&name="GET+/route-0"&sort=slowest&${SPIKE}`, 'GET /route-0'],
  ['the slowest of all traces', 'traces?sort=slowest', 'Next'],
  ['the slowest traces of a service in a day', 'traces?service=shop-0&sort=slowest&since=24h', 'Next'],
  ['the slowest traces of a route in a day', 'traces?service=shop-0&name="GET+/route-0"&sort=slowest&since=24h', 'Next'],
];

run(address, async page => {
  await page.goto('changes');
  for (const [title, link, text] of PAGES) {
    const times = [];
    while (times.length < LOADS) {
      await page.goto(link);
      times.push(await page.evaluate(() => new Promise(done => requestAnimationFrame(() => setTimeout(() => done(performance.now()))))));
      assert.ok((await page.textContent('main')).includes(text), title);
    }
    console.log(`${title}: ${times.map(Math.round).join(', ')} ms`);
  }
});

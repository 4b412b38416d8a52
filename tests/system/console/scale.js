// Measures the time from a navigation to the drawn page: `scale.js ADDRESS TRACE`.

const assert = require('node:assert/strict');
const { run } = require('./chromium.js');

const [address, trace] = process.argv.slice(2);
const LOADS = 5;

const PAGES = [
  ['a trace of 10,000 spans', `trace?id=${trace}`, '/ 10000'],
  ['100,000 keys, their root', 'keys', '/data/'],
  ['100,000 keys, their prefix', 'keys?prefix=/data/', 'value 99'],
  ['1,000 instances', 'service?name=many', '/ 1000'],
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

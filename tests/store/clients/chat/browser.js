// Chats through the gateway's page, in Chromium: `browser.js ADDRESS ROOM NAME`. chat/mod.rs describes the input and output.

const readline = require('node:readline');
const { chromium } = require('playwright-core');

const [address, room, name] = process.argv.slice(2);

// Without these flags, Chromium contacts servers on the internet.
const QUIET = ['--disable-background-networking', '--disable-component-update', '--disable-sync', '--no-first-run'];

// Prints what the page shows.
function printChanges() {
  const print = (element, format) =>
    new MutationObserver(changes => {
      for (const node of changes.flatMap(change => [...change.addedNodes])) console.log(format(node));
    }).observe(element, { childList: true });
  print(document.querySelector('#messages'), item => `${item.querySelector('strong').textContent}: ${item.lastChild.textContent}`);
  print(document.querySelector('#status'), text => (text.textContent.startsWith('In the room') ? 'joined' : text.textContent));
}

async function main() {
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ['--no-sandbox', ...QUIET] });
  const page = await browser.newPage();
  page.on('console', message => console.log(message.text()));
  await page.goto(`http://${address}/chat`);
  await page.evaluate(printChanges);
  await page.getByLabel('Room').fill(room);
  await page.getByLabel('Name').fill(name);
  await page.getByRole('button', { name: 'Join' }).click();
  for await (const text of readline.createInterface({ input: process.stdin })) {
    await page.locator('[name=text]').fill(text);
    await page.getByRole('button', { name: 'Send' }).click();
  }
  await browser.close();
}

main().catch(error => {
  console.error(error.message);
  process.exit(1);
});

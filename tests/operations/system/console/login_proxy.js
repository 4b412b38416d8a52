// Logs in with the real oauth2-proxy, behind the gateway and behind nginx, with the same expectations:
// `login_proxy.js SETUP`. SETUP is JSON with the ports, the programs and the folder with oauth2-proxy.cfg.

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const crypto = require('node:crypto');
const { once } = require('node:events');
const fs = require('node:fs');
const http = require('node:http');
const { text } = require('node:stream/consumers');
const { setTimeout: sleep } = require('node:timers/promises');
const { button, run } = require('./chromium');

const setup = JSON.parse(process.argv[2]);
const issuer = `http://127.0.0.1:${setup.provider}`;
const keys = crypto.generateKeyPairSync('rsa', { modulusLength: 2048 });

// A request for an icon could renew the session at the same time as its page.
const PAGE = '<!doctype html><link rel="icon" href="data:,">';

// Each refresh token works once. So a second renewal succeeds only if the browser has got the cookie of the first.
const session = { refreshToken: '', renewals: 0, refusals: 0 };

function tokens() {
  const encode = part => Buffer.from(JSON.stringify(part)).toString('base64url');
  const claims = { iss: issuer, aud: 'app', sub: 'ann', email: 'ann@example.com', email_verified: true, exp: Math.floor(Date.now() / 1000) + 3600 };
  const signed = `${encode({ alg: 'RS256', kid: '1' })}.${encode(claims)}`;
  const signature = crypto.sign('sha256', Buffer.from(signed), keys.privateKey).toString('base64url');

  session.refreshToken = crypto.randomUUID();
  return { id_token: `${signed}.${signature}`, access_token: 'a', token_type: 'Bearer', expires_in: 3600, refresh_token: session.refreshToken };
}

async function provider(request, response) {
  const url = new URL(request.url, issuer);
  const form = new URLSearchParams(await text(request));
  const json = (status, body) => response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));

  switch (`${request.method} ${url.pathname}`) {
    case 'GET /.well-known/openid-configuration':
      return json(200, { issuer, authorization_endpoint: `${issuer}/login`, token_endpoint: `${issuer}/token`, jwks_uri: `${issuer}/keys` });
    case 'GET /keys':
      return json(200, { keys: [{ ...keys.publicKey.export({ format: 'jwk' }), kid: '1', alg: 'RS256' }] });
    case 'GET /login':
      return response.writeHead(200, { 'content-type': 'text/html' }).end(`${PAGE}<form method="post"><button>Log in</button></form>`);
    case 'POST /login': {
      const query = new URLSearchParams({ code: 'code', state: url.searchParams.get('state') });
      return response.writeHead(303, { location: `${url.searchParams.get('redirect_uri')}?${query}` }).end();
    }
    case 'POST /token':
      if (form.get('grant_type') !== 'refresh_token') return json(200, tokens());
      if (form.get('refresh_token') !== session.refreshToken) {
        session.refusals += 1;
        return json(400, { error: 'invalid_grant' });
      }
      session.renewals += 1;
      return json(200, tokens());
    default:
      return json(404, {});
  }
}

function application(request, response) {
  const user = request.headers['x-auth-request-email'] ?? 'nobody';
  response.writeHead(200, { 'content-type': 'text/html', 'cache-control': 'no-cache' }).end(`${PAGE}<p>Hello, ${user}</p>`);
}

function nginxSettings() {
  const toLogin = `proxy_pass http://127.0.0.1:${setup.login}; proxy_set_header Host $http_host; proxy_set_header X-Real-IP $remote_addr;`;
  const folders = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(name => `${name}_temp_path ${setup.folder}/${name};`);
  return `daemon off; master_process off; pid ${setup.folder}/nginx.pid; events {}
    http { access_log off; proxy_buffer_size 16k; proxy_buffers 4 16k; ${folders.join(' ')}
      server { listen 127.0.0.1:${setup.nginx};
        location /oauth2/ { ${toLogin} }
        location @login {
          if ($http_accept !~ ^text/html) { return 401; }
          rewrite ^ /oauth2/start? break;
          ${toLogin} proxy_set_header X-Auth-Request-Redirect $request_uri;
        }
        location / {
          auth_request /oauth2/auth;
          error_page 401 = @login;
          auth_request_set $email $upstream_http_x_auth_request_email;
          auth_request_set $renewed $upstream_http_set_cookie;
          add_header Set-Cookie $renewed always;
          proxy_set_header X-Auth-Request-Email $email;
          proxy_pass http://127.0.0.1:${setup.app};
        } } }`;
}

// Node's own `fetch` cannot send `Host`.
function status(port, path, headers) {
  return new Promise(resolve => {
    const options = { host: '127.0.0.1', port, path, agent: false, headers: { host: `localhost:${port}`, ...headers } };
    http.get(options, response => resolve(response.resume().statusCode)).on('error', () => resolve(0));
  });
}

async function visit(page, port, programs) {
  const site = `http://localhost:${port}`;
  while ((await status(port, '/api', {})) !== 401) {
    assert.deepEqual(programs.map(program => program.exitCode), [null, null], 'a program has exited');
    await sleep(100);
  }

  // oauth2-proxy lets 10.9.0.0/16 in without a login.
  const disguises = [{ 'x-real-ip': '10.9.0.1' }, { 'x-real-ip': '10.9.0.1', 'x-forwarded-for': '10.9.0.1, 203.0.113.5' }];
  for (const headers of [...disguises, { 'x-auth-request-email': 'boss@example.com' }]) {
    assert.equal(await status(port, '/api', headers), 401, JSON.stringify(headers));
  }

  const report = `${site}/reports/2027%2F1?from=a%26b&to=c`;
  await page.goto(report);
  await button(page, 'Log in').click();
  await page.getByText('Hello, ann@example.com').waitFor();
  assert.equal(page.url(), report);

  const forge = () => fetch('/api', { headers: { 'x-auth-request-email': 'boss@example.com' } }).then(response => response.text());
  assert.match(await page.evaluate(forge), /Hello, ann@example.com/);

  Object.assign(session, { renewals: 0, refusals: 0 });
  while (session.renewals < 2 && session.refusals === 0) {
    await sleep(500);
    await page.reload();
    await page.getByText('Hello, ann@example.com').waitFor();
  }
  assert.equal(session.refusals, 0, 'the browser has sent an old cookie');

  await page.goto(`${site}/oauth2/sign_out`);
  await button(page, 'Log in').waitFor();
  assert.equal((await page.request.get(`${site}/api`)).status(), 401);
}

function startPrograms() {
  fs.writeFileSync(`${setup.folder}/nginx.conf`, nginxSettings());
  const flags = ['--cookie-secure=false', '--cookie-refresh=1s', '--trusted-ip=10.9.0.0/16', `--config=${setup.folder}/oauth2-proxy.cfg`];
  return [
    spawn(setup.oauth2Proxy, flags, { stdio: 'inherit' }),
    spawn(setup.nginxProgram, ['-e', 'stderr', '-c', `${setup.folder}/nginx.conf`], { stdio: 'inherit' }),
  ];
}

run('localhost', async page => {
  // oauth2-proxy exits if the provider does not answer at its start.
  const servers = [http.createServer(provider).listen(setup.provider, '127.0.0.1'), http.createServer(application).listen(setup.app, '127.0.0.1')];
  await Promise.all(servers.map(server => once(server, 'listening')));

  const programs = startPrograms();
  try {
    for (const port of [setup.nginx, setup.gateway]) await visit(page, port, programs);
  } finally {
    programs.forEach(program => program.kill());
    servers.forEach(server => server.close());
  }
});

// The trial of an update uses each kind of access that the peer's settings allow. `update.slow.test.ts` has the local caller.

import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { instarVersion } from '@instar/formats'
import { expect, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { createHome } from './home.js'
import { clone, Installation } from './installation.js'
import { buildUpdateArchive, laterRelease, selfUpdateOptions } from './updates.js'

const peer = 'peer-1'
const next = laterRelease(1)
const timeout = 600_000

/** Tries one update with each fault, and expects a rollback with its cause. The peer must then commit the update without a fault. */
async function expectCaught(
  instar: Installation,
  causes: Record<string, string>,
  beforeLastTry?: () => Promise<void>
): Promise<void> {
  for (const [i, [fault, cause]] of Object.entries(causes).entries()) {
    await writeFile(join(instar.home, 'fault'), `candidate ${fault}`)
    if (i > 0) await instar.run(peer, 'resume', '--local', '2')
    else await instar.sign(peer, 'release', '--instar', await buildUpdateArchive(next), '--stable', '3s', '--no-wait')
    await instar.until(peer, `says "${cause}"`, ({ versions }) => versions.some(each => each.reason?.includes(cause)))
    await instar.reaches(peer, 2, 'rolledBack', instarVersion)
  }
  await writeFile(join(instar.home, 'fault'), '')
  await beforeLastTry?.()
  await instar.run(peer, 'resume', '--local', '2')
  await instar.reaches(peer, 2, 'committed', next)
}

test(
  'a public class in a private network leaves each update that refuses strangers or clients',
  { timeout },
  async () => {
    const instar = new Installation(clone, await createHome())
    await instar.create(peer, undefined, [...selfUpdateOptions, '--http', '0', '--public'], ['--private'])
    await expectCaught(instar, {
      'is not public': 'status 401 (a public caller behind a proxy)',
      'refuses clients': 'client library refused a caller with a token',
      'refuses public clients': 'client library refused a caller without a token'
    })
  }
)

const withLogin = `import { createServer } from 'node:http'
for (const port of process.argv.slice(2))
  createServer(({ headers }, response) => response.writeHead(headers.cookie ? 200 : 401).end()).listen(port, '127.0.0.1')`

test(
  "each listener of a program is checked by its own rules, and the program's refusals make no trial inconclusive",
  { timeout },
  async () => {
    const instar = new Installation(clone, await createHome())
    const [admin, versioned] = [await reserveFreePort(), await reserveFreePort()]
    await mkdir(join(instar.home, 'shop'))
    await writeFile(join(instar.home, 'shop/main.mjs'), withLogin)
    const program = '--program shop --endpoint port:http --endpoint admin:http -- {node} main.mjs {port} {admin}'
    await instar.run(peer, ...`network create --keys keys --no-passphrase ${program}`.split(' '))
    const settings = ['http.requireToken=true', 'http.origins=https://app.example.org', `http.versions.1=${versioned}`]
    await instar.start(peer, undefined, [
      ...selfUpdateOptions,
      '--http',
      '0',
      ...settings.flatMap(each => ['--set', each])
    ])
    await instar.run(peer, 'service', 'config', '--set', `endpoint.admin=public:${admin}`)

    // A trial compares its answers with those before the update.
    const ask = async () => (await fetch(`http://127.0.0.1:${admin}`, { headers: { cookie: 'login' } })).status
    const callOften = async () => {
      for (let i = 0; i < 30; i++) await expect.poll(ask, { timeout }).toBe(200)
    }
    await expectCaught(
      instar,
      {
        'is not public': `${admin} failed the check: it answered with status 401 (a public caller)`,
        [`refuses callers at ${versioned}`]: `${versioned} failed the check: it answered with status 403`
      },
      callOften
    )
  }
)

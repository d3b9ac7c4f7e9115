import { cp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'
import { createGrpcCaller, program } from './grpc.js'

const patiently = { timeout: 60_000 }

test(
  'a folder without a contract has a gRPC endpoint, and a rehearsal refuses a release that is not SERVING',
  needs("Python's gRPC", 'bubblewrap'),
  async () => {
    const author = await AuthorWorkspace.with({})
    const server = await readFile(join(program, 'server.py'), 'utf8')
    const releases = {
      one: server,
      two: server.replace('=7 *', '=8 *'),
      unready: server.replace('x08\\x01', 'x08\\x02')
    }
    for (const [name, text] of Object.entries(releases)) {
      await cp(program, author.path(name), { recursive: true })
      await writeFile(author.path(`${name}/server.py`), text)
    }
    const [peer] = await author.start(
      '--program one --endpoint api:grpc:grpc -- /usr/bin/python3 server.py v1 {api} none',
      1
    )
    const port = await reserveFreePort()
    await author.succeed(`service config --set endpoint.api=${port}`)
    const { ask, count } = createGrpcCaller(`http://127.0.0.1:${port}`)
    await expect.poll(() => ask(1, 'Prices/Get', { name: 'tea' }), patiently).toEqual({ amount: 7 })
    const stream = count(1)
      .toArray()
      .catch((error: unknown) => (error as Error).message)
    const released = author.succeed(`release two ${quickReleaseOptions}`)
    const seen = new Set<string>(['{"amount":7}'])
    while (seen.size < 2) seen.add(JSON.stringify(await ask(1, 'Prices/Get', { name: 'tea' })))
    expect([...seen, await stream]).toEqual(['{"amount":7}', '{"amount":8}', expect.stringMatching(/^14 UNAVAILABLE/)])
    await released
    expect(await author.fail(1, `release unready ${quickReleaseOptions} --start-timeout 5s`)).toMatch(
      /rehears.*did not say SERVING/s
    )
    expect((await peer.status()).running.version).toBe(2)
  }
)

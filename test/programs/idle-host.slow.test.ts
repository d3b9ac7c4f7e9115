import { readFile, rename, writeFile } from 'node:fs/promises'
import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { killNow } from '../fixtures/processes.js'
import { Author, http, quickly } from '../fixtures/releases.js'
import { processesOf } from './programs.js'

const server = (release: string): string => `
import { createServer } from 'node:http'
const answer = JSON.stringify({ release: '${release}', name: process.env.NAME, run: Math.random() })
createServer((_, response) => response.end(answer)).listen(Number(process.argv[2]), '127.0.0.1')`

test(
  'the host of a program exits while it is idle, and starts only for work',
  { ...needs('Linux'), timeout: 300_000 },
  async () => {
    const author = await Author.with({ 'one/main.mjs': server('one'), 'two/main.mjs': server('two') })
    await author.succeed('network create --no-passphrase --program one --config NAME -- {node} main.mjs {port} {data}')
    const file = author.path('peer-1/config.json')
    const config = JSON.parse(await readFile(file, 'utf8')) as object
    await writeFile(file, JSON.stringify({ ...config, timing: { hostIdleMs: 100 } }))
    const peer = author.network.addPeer('one')
    await peer.start({ words: ['--http', '0', '--set', 'metrics=0'] })
    const { metrics } = JSON.parse(peer.output.find(line => line.includes('"ticket"'))!) as { metrics: string }
    const hosts = () => processesOf(peer, 'bundled/child.js')
    const patiently = { timeout: 60_000 }
    const idle = async (): Promise<void> => {
      await peer.until('has an idle host', ({ host }) => host.isIdle === true)
      await expect.poll(hosts, patiently).toEqual([])
    }
    await peer.control.changeConfig({ set: { NAME: 'a' } })
    await idle()

    const first = await http(peer, '/')
    for (const look of [
      async () => expect(await author.succeed('status')).toContain('idle (the program runs)'),
      async () => expect(await (await fetch(metrics)).text()).toMatch(/^instar_service_up\S* 1$/m),
      () => peer.control.overview(),
      () => peer.control.timers(1),
      () => peer.control.queuedCalls(1),
      () => peer.control.collectGarbage({ dryRun: false }),
      () => http(peer, '/')
    ]) {
      await look()
      expect(await hosts()).toEqual([])
    }
    // Only a host knows the contract.
    await peer.control.contract({ timeoutMs: 60_000 })
    await idle()
    expect(await http(peer, '/')).toEqual(first)

    await author.succeed('peer backup peer.tar.gz')
    await idle()
    await peer.control.changeConfig({ set: { NAME: 'b' } })
    await idle()
    expect(await http(peer, '/')).toMatchObject({ name: 'b' })
    await author.succeed(`release two ${quickly}`)
    await idle()
    expect(await http(peer, '/')).toMatchObject({ release: 'two' })
    await author.succeed(`revert --on current ${quickly}`)
    await idle()
    await peer.control.changePolicy({ set: { oldStates: { keepMs: 0, bytesMax: 0 } } })
    expect(JSON.stringify((await peer.control.collectGarbage({ dryRun: false })).removed)).toContain('"state"')
    await idle()
    expect(await peer.status()).toMatchObject({ host: { restarts: 0 }, problems: [] })

    killNow(await processesOf(peer, 'main.mjs'))
    await peer.until('has restarted the program', ({ host }) => host.restarts === 1 && host.isIdle === true)
    expect(await http(peer, '/')).toMatchObject({ release: 'one' })

    await rename(author.path('peer-1/state'), author.path('moved'))
    await expect.poll(() => processesOf(peer, 'main.mjs'), patiently).toEqual([])
  }
)

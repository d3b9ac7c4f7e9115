// These tests follow a service's data through upgrades and rollbacks, with real peers and HTTP callers.

import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/local-network'
import { afterEach, expect, test } from 'vitest'
import { fixtureModule } from './fixtures/modules.js'

let network: LocalNetwork
let peer: LocalPeer
afterEach(() => network.stop())

const patience = { timeout: 60_000 }

async function start(kind: string): Promise<void> {
  network = await createLocalNetwork({ classes: [fixtureModule(`diary/${kind}-first`)] })
  peer = network.addPeer('one')
  await peer.start({ words: ['--allow-programs', '--http', '0'] })
  await serves()
}

const serves = () => peer.until('serves', ({ served }) => served !== undefined)
const reaches = (phase: string) => peer.until(`is ${phase}`, ({ versions }) => versions.at(-1)?.phase === phase)
const read = async () => (await fetch(`${peer.httpUrl}/text`)).json()

async function add(text: string): Promise<void> {
  expect((await fetch(`${peer.httpUrl}/text`, { method: 'POST', body: JSON.stringify(text) })).ok).toBe(true)
}

async function instar(...words: string[]): Promise<string> {
  const { code, out, err } = await runInstar([...words, '--data', peer.dataDirectory])
  expect(code, err).toBe(0)
  return out
}

async function pathsAside(): Promise<string[]> {
  return (await instar('status')).match(/(?<=data of version 2 is kept in )[^;]+/g) ?? []
}

test.each(['managed', 'files', 'program'])(
  'a failed trial with --back copy keeps its data until the operator deletes it, and status says where (%s)',
  async kind => {
    await start(kind)
    await add('old ')
    const modules = [fixtureModule(`diary/${kind}-fragile`)]
    await network.upgrade(peer, { command: 'patch', modules, back: 'copy', stable: '1h', health: 'probe:check/1s' })
    for (const attempt of [1, 2]) {
      if (attempt === 2) await instar('upgrade', 'resume', '2')
      await reaches('trial')
      await add(`poison ${attempt}`)
      await reaches('rolledBack')
      expect(await read()).toBe('old ')
    }
    await peer.kill()
    await peer.start()
    await serves()
    await instar('policy', 'set', 'old-states', '0s', '1GiB')
    await expect.poll(pathsAside, patience).toHaveLength(2)
    expect(await instar('gc')).toContain('writes of version 2 that were set aside')

    const paths = await pathsAside()
    const texts = await Promise.all(paths.map(path => readFile(kind === 'managed' ? path : join(path, 'text'), 'utf8')))
    expect(texts.sort()).toEqual([expect.stringContaining('old poison 1'), expect.stringContaining('old poison 2')])
    for (const path of paths) await rm(path, { recursive: true })
    expect(await pathsAside()).toEqual([])
    expect(await read()).toBe('old ')
  }
)

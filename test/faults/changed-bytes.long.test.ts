// These tests change one bit in a file of a stopped peer. When the peer starts again, it must either refuse to start and name the file, or
// continue as before. It must never fall back to older trust documents, and never give a wrong answer.

import { cp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { createSeededRandom, seed } from '../draw.js'
import { fixtureModule } from '../fixtures/modules.js'

describe('a peer whose file has changed', () => {
  let network: LocalNetwork
  let peer: LocalPeer
  let whole: string
  let value: unknown
  const ask = async () => (await peer.control.call({ method: 'value', args: [], timeoutMs: 60_000 })).result
  const serves = () => peer.until('serves', status => status.served !== undefined, 120_000)

  /** Waits until the peer serves calls or reports damage. Returns the reported damage, or undefined if the peer serves calls. */
  const problemOf = async (): Promise<string | undefined> => {
    // A damaged audit log is reported too, but the peer must still serve calls.
    const isDamage = (problem: string): boolean => problem.includes('damaged') && !problem.startsWith('The audit log')
    const status = await peer.until(
      'serves, or says why not',
      ({ served, problems }) => served !== undefined || problems.some(isDamage),
      120_000
    )
    return status.served === undefined ? status.problems.find(isDamage) : undefined
  }

  beforeAll(async () => {
    network = await createLocalNetwork({ classes: [fixtureModule('counter')] })
    peer = network.addPeer('one')
    // Start the peer several times, so that the database has both log files and table files. Each start converts the log into a table.
    for (let start = 0; start < 3; start++) {
      await peer.start()
      await serves()
      for (let i = 0; i < 5; i++) await peer.control.call({ method: 'increment', args: [], timeoutMs: 60_000 })
      value = await ask()
      await (start === 2 ? peer.kill() : peer.stop())
    }
    expect(value).toBe(15)
    whole = join(network.directory, 'whole')
    await cp(peer.dataDirectory, whole, { recursive: true, filter: path => !path.endsWith('control.sock') })
  })
  afterAll(() => network.stop())

  const kinds: readonly (readonly [string, RegExp])[] = [
    ['a table of the state', /^state\/.*\.ldb$/],
    ['the log of the state', /^state\/.*\.log$/],
    ['the manifest of the state', /^state\/MANIFEST/],
    ['CURRENT of the state', /^state\/CURRENT$/],
    ['a table of the store', /^store\/.*\.ldb$/],
    ['the log of the store', /^store\/.*\.log$/],
    ['the manifest of the store', /^store\/MANIFEST/],
    ['CURRENT of the store', /^store\/CURRENT$/],
    ['the journal', /^journal$/],
    ['the identity', /^identity\.key$/],
    ['the configuration', /^config\.json$/],
    ['the audit log', /^audit\//],
    ['a bundle', /^bundles\//],
    ['the record of hosts', /^hosts/]
  ]

  test.each(kinds)('%s', async (what, isOne) => {
    if (peer.running) await peer.kill()
    const names = (await readdir(whole, { recursive: true, withFileTypes: true }))
      .flatMap(entry => (entry.isFile() ? [relative(whole, join(entry.parentPath, entry.name))] : []))
      .filter(name => isOne.test(name))
      .sort()
    expect(names).not.toEqual([])
    const random = createSeededRandom(what)
    const results: string[] = []
    for (let round = 0; round < 2; round++) {
      const name = names[Math.floor(random() * names.length)]
      if (name === undefined) continue
      await rm(peer.dataDirectory, { recursive: true })
      await cp(whole, peer.dataDirectory, { recursive: true })
      const path = join(peer.dataDirectory, name)
      const bytes = await readFile(path)
      if (bytes.length === 0) continue
      const at = Math.floor(random() * bytes.length)
      bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << Math.floor(random() * 8)), at)
      await writeFile(path, bytes)
      const refusal = await peer.start().then(
        () => undefined,
        () => JSON.parse(peer.output.at(-1) ?? '{}') as { error?: { code: string; message: string } }
      )
      const problem = refusal === undefined ? await problemOf() : undefined
      if (problem !== undefined) {
        // The peer starts in spite of a damaged bundle, because it can fetch the bundle again from other peers.
        expect(name).toMatch(/^bundles/)
        expect(problem).toContain('was damaged on disk')
        await peer.stop()
      } else if (refusal === undefined) {
        expect(await ask(), `${name}, byte ${at}`).toBe(value)
        await peer.stop()
      } else {
        const { code, message } = refusal.error ?? { code: 'none', message: JSON.stringify(refusal) }
        expect(code, message).toMatch(
          /^(StateDamaged|DataDirectoryDamaged|JournalDamaged|BadConfig|BadInput|WrongNetwork)$/
        )
        if (name !== 'config.json') expect(message).toContain(name)
      }
      results.push(
        `${name} byte ${at}: ${refusal === undefined ? (problem ?? 'as before') : (refusal.error?.message ?? '')}`
      )
    }
    console.log([`seed ${seed}: ${what}`, ...results].join('\n  '))
  })
})

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { InstarError, sha256Hex } from '@instar/formats'
import {
  createEmptyTrustState,
  verifyTrustDocument as judge,
  listDocumentsToStore,
  type TrustState
} from '@instar/signer/internal'
import { pino } from 'pino'
import { afterEach, expect, test } from 'vitest'
import { makeNetwork } from '../authors.js'
import { stopPeers, temporaryDirectory } from '../peers.js'
import { openDataDirectory } from '../../src/store/data-directory.js'
import { TrustService } from '../../src/trust/trust-service.js'
import { budget, propertyRuns } from '../../../../test/property-budget.js'

afterEach(stopPeers)

const writer = fileURLToPath(new URL('../trust-writer.mjs', import.meta.url))

/** Creates a network. Returns its documents, and the trust state after each of them. */
async function makeHistory(publications: number) {
  const { network, documents, next, refresh } = await makeNetwork()
  const all = [...documents]
  for (let i = 0; i < publications; i++) all.push(...(await next()), ...(await refresh()))
  let state = createEmptyTrustState(network)
  const prints = [printOf(state)]
  for (const document of all) {
    state = judge(state, document, Date.now()).state
    prints.push(printOf(state))
  }
  const file = join(await temporaryDirectory(), 'documents.json')
  await writeFile(file, JSON.stringify({ network, documents: all.map(each => Buffer.from(each).toString('base64')) }))
  return { network, all, prints, file }
}

function printOf(state: TrustState): string {
  return sha256Hex(
    listDocumentsToStore(state)
      .flatMap(({ info: { hash, as } }) => [hash, as])
      .join()
  )
}

/** Starts a peer with this directory. Returns its trust state, or the reason why it did not start. */
async function startOn(root: string, network: string): Promise<{ print: string } | { refused: string }> {
  try {
    const directory = await openDataDirectory(root)
    try {
      const { store, audit } = directory
      const log = pino({ level: 'silent' })
      const trust = new TrustService({ network, store, audit, log, onFact: () => undefined })
      await trust.start()
      return { print: printOf(trust.state()) }
    } finally {
      await directory.close()
    }
  } catch (thrown) {
    if (thrown instanceof InstarError) return { refused: thrown.code }
    throw thrown
  }
}

/**
 * Submits documents in a child process. Kills the process after the given number of accepted documents and a delay. Returns how many
 * documents were accepted.
 */
async function feedAndKill(root: string, file: string, afterCount: number, delayMs = 0): Promise<number> {
  const child = spawn(process.execPath, [writer, root, file], { stdio: ['ignore', 'pipe', 'inherit'] })
  const ended = once(child, 'exit')
  let done = 0
  for await (const line of createInterface({ input: child.stdout })) {
    const [word, count] = line.split(' ')
    if (word === 'done') done = Number(count)
    if (done < afterCount && word !== 'all') continue
    if (delayMs === 0) child.kill('SIGKILL')
    else setTimeout(() => child.kill('SIGKILL'), delayMs)
  }
  await ended
  return done
}

test('after a kill at any moment, a peer trusts all acknowledged documents and at most one more', async () => {
  const { network, all, prints, file } = await makeHistory(budget(6, 24))
  const root = join(await temporaryDirectory(), 'peer')
  const kills = propertyRuns(4, 100)
  let acknowledged = 0
  for (let i = 1; i <= kills; i++) {
    // Each process resubmits all documents from the start, so it may be killed with less progress than an earlier process.
    const done = await feedAndKill(root, file, Math.floor((i * all.length) / kills), (i % 5) * 0.4)
    acknowledged = Math.max(acknowledged, done)
    const found = await startOn(root, network)
    expect([prints[acknowledged], prints[acknowledged + 1]], `kill ${i} after ${done} documents`).toContain(
      'print' in found ? found.print : found.refused
    )
    if ('print' in found && found.print !== prints[acknowledged]) acknowledged++
  }
})

const damages = {
  cut: (bytes: Buffer, at: number) => bytes.subarray(0, at),
  zeroed: (bytes: Buffer, at: number) => Buffer.concat([bytes.subarray(0, at), Buffer.alloc(bytes.length - at)]),
  flipped: (bytes: Buffer, at: number) => {
    const changed = Buffer.from(bytes)
    changed[at]! ^= 0x10
    return changed
  }
}

test('a damaged, missing or older file is detected, and never leads to an older trust state', async () => {
  const { network, all, prints, file } = await makeHistory(3)
  const root = join(await temporaryDirectory(), 'peer')
  await feedAndKill(root, file, Math.floor(all.length / 2))
  const earlier = `${root}-earlier`
  await cp(root, earlier, { recursive: true })
  const done = await feedAndKill(root, file, all.length)
  expect(done).toBe(all.length)
  const copy = `${root}-copy`
  const outcomes = new Map<string, number>()
  const check = async (what: string, damage: () => Promise<unknown>) => {
    await rm(copy, { recursive: true, force: true })
    await cp(root, copy, { recursive: true })
    await damage()
    const found = await startOn(copy, network)
    const outcome = 'refused' in found ? found.refused : found.print === prints[done] ? 'exact' : 'another state'
    expect(['exact', 'DataDirectoryDamaged'], what).toContain(outcome)
    outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1)
  }
  await check('untouched', async () => undefined)
  const folders = ['store', 'audit']
  for (const folder of folders) {
    for (const name of await readdir(join(root, folder))) {
      const path = join(copy, folder, name)
      const bytes = await readFile(join(root, folder, name))
      await check(`${folder}/${name} gone`, () => rm(path))
      const old = await readFile(join(earlier, folder, name)).catch(() => undefined)
      if (old !== undefined) await check(`${folder}/${name} as it was earlier`, () => writeFile(path, old))
      for (const [word, damage] of Object.entries(damages)) {
        for (const at of placesIn(bytes.length))
          await check(`${folder}/${name} ${word} at byte ${at}`, () => writeFile(path, damage(bytes, at)))
      }
    }
    await check(`${folder} gone`, () => rm(join(copy, folder), { recursive: true }))
    await check(`${folder} as it was earlier`, async () => {
      await rm(join(copy, folder), { recursive: true })
      await cp(join(earlier, folder), join(copy, folder), { recursive: true })
    })
  }
  // If one of the two outcomes never occurred, the test would prove nothing.
  expect(outcomes.get('exact')).toBeGreaterThan(5)
  expect(outcomes.get('DataDirectoryDamaged')).toBeGreaterThan(5)
})

/** Returns evenly spaced byte positions in a file. A long test run uses many more positions than a normal run. */
function placesIn(length: number): readonly number[] {
  if (length === 0) return []
  const count = Math.min(length, propertyRuns(3, 60))
  return Array.from({ length: count }, (_, i) => Math.round((i * (length - 1)) / Math.max(1, count - 1)))
}

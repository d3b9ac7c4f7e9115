// The fault tests run on three variants of the ledger service: a class, a program with a migration and a folder volume, and a program whose
// releases overlap. This file contains everything that differs between the variants.

import { execFileSync } from 'node:child_process'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { LocalPeer } from '@instar/cli/testing'
import { expect } from 'vitest'
import {
  createClassLedgerCallers,
  createLedgerCallers,
  type LedgerAdapter,
  type LedgerCallers
} from '../fixtures/ledger/callers.js'
import { unspeakable } from '../fixtures/ledger/v2-twin.js'
import { fixtureModule } from '../fixtures/modules.js'

export interface ServiceUnderTest {
  /** The module of version 1. */
  readonly first: string
  /** The command-line options for the peer's first start. */
  readonly words: readonly string[]
  /** Whether the peer copies and moves the service's files. */
  readonly hasFiles: boolean
  /** Creates two earlier snapshots, so that the upgrade's snapshot is the third in a chain. */
  readonly addSnapshots?: ((peer: LocalPeer) => void) | undefined
  createCallers(): LedgerCallers
  /** Makes the peer roll back from its trial. */
  readonly rollBack: (peer: LocalPeer) => Promise<unknown>
}

/** Makes the peer roll back from its trial by sending a call that breaks version 1's simulation object. */
export const triggerRollback = (peer: LocalPeer) =>
  peer.control.call({ method: 'enter', args: [unspeakable], version: 2, timeoutMs: 20_000 })

/** Returns the service whose version 2 is this module of test/fixtures. */
export function serviceOf(module: string): ServiceUnderTest {
  if (module.startsWith('ledger/program-')) return programService
  if (module.startsWith('ledger/overlap-')) return overlappingService
  return {
    first: fixtureModule('ledger/v1'),
    words: [],
    hasFiles: false,
    createCallers: () => createClassLedgerCallers(module.endsWith('-patch')),
    rollBack: triggerRollback
  }
}

const programService: ServiceUnderTest = {
  first: fixtureModule('ledger/program-1'),
  words: ['--http', '0', '--allow-programs'],
  hasFiles: true,
  addSnapshots: peer =>
    runInEachDataFolder(
      peer,
      `mkdir data/old aside; echo 1 > data/old/same; echo 1 > data/old/migrated
      cp -a data aside/first; cp -al aside/first aside/second; sync -f .`
    ),
  createCallers: () => createLedgerCallers(httpLedger),
  rollBack: peer => peer.control.rollBack(2)
}

const overlappingService: ServiceUnderTest = {
  ...programService,
  addSnapshots: undefined,
  first: fixtureModule('ledger/overlap-1'),
  createCallers: () => createLedgerCallers(sharedStorageLedger)
}

function runInEachDataFolder({ dataDirectory: cwd }: LocalPeer, script: string): string {
  return execFileSync('sh', ['-ec', `for each in state volumes/book; do (cd $each; ${script}); done`], {
    cwd
  }).toString()
}

const waitTimeoutMs = 60_000

/** Accesses the ledger program over HTTP, as its users do. */
const httpLedger: LedgerAdapter = {
  pauseMs: 25,
  async add(peer, entry, { timeoutMs }) {
    const response = await fetch(`${peer.httpUrl}/${entry}`, { method: 'POST', signal: AbortSignal.timeout(timeoutMs) })
    if (!response.ok) throw new Error(await response.text())
    const { line, release } = (await response.json()) as { line: number; release: number }
    return { line, isNew: release === 2 }
  },
  async lines(peer, where) {
    const lines = await readLines(peer).finally(async () => {
      const alarms = await readdir(join(peer.dataDirectory, 'volumes/alarms/data'))
      expect(alarms, `${where}: each command found {data} and the volume of its own release`).toEqual(['.begun'])
    })
    await expect
      .poll(() => listRunningCommands(peer), { timeout: waitTimeoutMs, message: `${where}: processes` })
      .toHaveLength(1)
    const changed = '[ ! -e aside/first ] || grep -Lx 1 aside/first/old/* || :'
    expect(runInEachDataFolder(peer, changed), `${where}: shared files that have changed`).toBe('')
    return lines
  }
}

/** Accesses the ledger whose releases overlap. A rollback does not restore its lines from a snapshot, so it must keep every acknowledged line. */
const sharedStorageLedger: LedgerAdapter = {
  ...httpLedger,
  add: async (...call) => ({ line: (await httpLedger.add(...call)).line }),
  async lines(peer, where) {
    const lines = await readLines(peer)
    const isOnlyRecorded = async (): Promise<boolean> => {
      const [commands, { running }] = [await listRunningCommands(peer), await peer.status()]
      return commands.length === 1 && commands[0]?.split('\0')[2] === String(running.version)
    }
    await expect.poll(isOnlyRecorded, { timeout: waitTimeoutMs, message: `${where}: processes` }).toBe(true)
    // Allow one warning about a missing overlap. If the fault hits the start of version 1 in a rollback, the peer is right to stop version 2 first.
    const { warnings = [] } = await peer.status()
    const others = warnings.filter(each => !each.includes('version 1 could not start while version 2 was running'))
    expect(others.join(), where).not.toContain('did not overlap')
    return lines
  }
}

/** Fetches the ledger's lines. Retries until the program responds, because it may still be starting. */
async function readLines(peer: LocalPeer): Promise<number[]> {
  let last = ''
  for (const signal = AbortSignal.timeout(waitTimeoutMs); !signal.aborted;) {
    const response = await fetch(`${peer.httpUrl}/lines`, { signal }).catch(() => undefined)
    if (response?.ok === true) return (await response.json()) as number[]
    last = (await response?.text()) ?? last
    await delay(100)
  }
  throw new Error(`the program does not answer: ${last}`)
}

/** Lists the running commands of a peer's program, without relying on the peer's records. */
async function listRunningCommands({ dataDirectory }: LocalPeer): Promise<string[]> {
  const pids = (await readdir('/proc')).filter(name => /^\d+$/.test(name))
  const read = (pid: string, name: string) => readFile(`/proc/${pid}/${name}`, 'utf8').catch(() => '')
  const lines = await Promise.all(pids.map(async pid => (await read(pid, 'cmdline')) + (await read(pid, 'environ'))))
  return lines.filter(line => line.split('\0')[1] === 'ledger.mjs' && line.includes(`${dataDirectory}/`))
}

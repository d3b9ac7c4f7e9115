// Each run of these tests makes one file- or process-related system call fail during an upgrade. No acknowledged call to the service may be
// lost or run twice. The upgrade must continue, either unaided or after the operator follows the advice in the status.

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { decodeJournal, omitUndefined } from '@instar/formats'
import type { LocalPeer } from '@instar/cli/testing'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createSeededRandom, isSampledRun, sampleEachKind, seed } from '../draw.js'
import { needs } from '../fixtures/needs.js'
import { listHostPids } from '../fixtures/processes.js'
import { serviceOf } from './services.js'
import { createPeerFixture, type PeerFixture, rehearsalTimeoutMs } from './stage.js'
import { injectSyscallFault, traceSyscalls, type SyscallFault, type TracedCall } from './strace.js'
import { type FaultWindow, runWindowAndRecover } from './windows.js'

/** For each system call, the errors that a faulty disk or an overloaded kernel can cause. */
const errorsBySyscall: Readonly<Record<string, readonly string[]>> = {
  openat: ['EIO', 'EMFILE', 'ENOSPC'],
  read: ['EIO'],
  pread64: ['EIO'],
  write: ['ENOSPC', 'EIO'],
  pwrite64: ['ENOSPC', 'EIO'],
  fsync: ['EIO', 'ENOSPC'],
  fdatasync: ['EIO', 'ENOSPC'],
  rename: ['EIO', 'ENOSPC'],
  unlink: ['EIO'],
  rmdir: ['EIO'],
  mkdir: ['ENOSPC', 'EIO'],
  link: ['EIO', 'ENOSPC'],
  ftruncate: ['EIO', 'ENOSPC'],
  mmap: ['ENOMEM'],
  fcntl: ['ENOLCK'],
  getdents64: ['EIO'],
  newfstatat: ['EIO'],
  socketpair: ['EMFILE'],
  pipe2: ['EMFILE'],
  eventfd2: ['EMFILE'],
  epoll_create1: ['EMFILE'],
  clone: ['EAGAIN'],
  clone3: ['EAGAIN'],
  execve: ['EIO']
}
/** The same table for programs. It adds the system calls with which the peer inspects and copies a program's files. */
const programErrorsBySyscall = {
  ...errorsBySyscall,
  access: ['EIO'],
  statx: ['EIO'],
  copy_file_range: ['EIO', 'ENOSPC']
}
const processSyscalls = new Set(['socketpair', 'pipe2', 'eventfd2', 'epoll_create1', 'clone', 'clone3', 'execve'])
const nthMax = 4
/**
 * Matches paths that differ in each run: the peer accesses a program's files through file descriptors, and gives their folders random
 * names. System calls on such paths can be selected only by their ordinal number.
 */
const unstablePathPattern = /^\/proc\/self\/fd\/|\/files\/\w+\./
const nthOfFilesMax = 12

/**
 * The number of system calls to fail in each part of the upgrade. The seed selects them. `INSTAR_FAULTS_PER_WINDOW=all` selects all of
 * them. A sampled run also adds one case for each error code.
 */
const faultsPerWindow = process.env['INSTAR_FAULTS_PER_WINDOW'] ?? (isSampledRun ? '6' : '40')
/**
 * The minimum number of spare cases, which replace injections that never trigger. With fewer spares, a small sample could fail the test by
 * chance.
 */
const sparesMin = 40
/** A regular expression that selects the failures to inject, matched against their printed descriptions. The default matches all. */
const faultFilter = new RegExp(process.env['INSTAR_FAULTS_ONLY'] ?? '')
const timeout = 3_600_000

/** Declares a test for one part of an upgrade. `select` narrows the system calls that may fail. */
export function describeSyscallFaults(
  name: string,
  window: FaultWindow,
  select = (rows: SyscallFault[]) => rows
): void {
  describe(`one system call that fails in ${name}`, needs('strace'), () => {
    const errors = serviceOf(window.module).hasFiles ? programErrorsBySyscall : errorsBySyscall
    let stage: PeerFixture
    let peer: LocalPeer
    const results: string[] = []
    const failed: string[] = []
    let tried = 0
    const struckCount = (): number => results.filter(each => each.startsWith('struck')).length

    beforeAll(async () => {
      stage = await createPeerFixture(window)
      ;({ peer } = stage)
    })
    afterAll(async () => {
      await stage.stop()
      const struck = struckCount()
      const passed = tried - failed.length
      console.log(`${name}, seed ${seed}: ${tried} tried, ${struck} struck, ${passed} passed\n${results.join('\n')}`)
    })

    const pids = async (): Promise<readonly number[]> => [peer.pid!, ...(await listHostPids(peer.pid!))]

    async function enumerate(): Promise<readonly SyscallFault[]> {
      const callers = await stage.reset()
      const tracing = await traceSyscalls(await pids(), Object.keys(errors))
      const load = callers.start(peer, 2)
      // Ignore errors, because the test uses a deliberately failing call to make the peer roll back.
      await window.open(stage.peer, stage.publish).catch(() => undefined)
      await peer.until('is through', window.closed, rehearsalTimeoutMs)
      await load.stop()
      const traced = await tracing.end()
      if (window.back === 'copy') callers.forgetTrial()
      await callers.check(peer, name)
      return listPossibleFaults(traced, peer.dataDirectory, errors)
    }

    async function suffer(injection: SyscallFault, mayRepeat = true): Promise<void> {
      const callers = await stage.reset()
      const injecting = await injectSyscallFault(await pids(), injection)
      const load = callers.start(peer, 2)
      const file = injection.path?.replace(peer.dataDirectory, '') ?? ''
      const where = `${injection.call} ${file} #${injection.nth} ${injection.error}`
      let recoverySteps: readonly string[] = []
      let struck: string | undefined
      try {
        recoverySteps = await runWindowAndRecover(stage, window, where)
      } catch (thrown) {
        await injecting.end()
        if (!injecting.hung || !mayRepeat) throw thrown
        await load.stop()
        await suffer(injection, false)
        return
      } finally {
        struck = await injecting.end()
        await load.stop()
      }
      const result = `${struck === undefined ? 'not called' : 'struck'}: ${where}${recoverySteps.length > 0 ? `: ${recoverySteps.join('; ')}` : ''}`
      results.push(result)
      console.log(`${results.length} ${result}`)
      if (window.back === 'copy') callers.forgetTrial()
      await callers.check(peer, where)
      expect(await listFailedIntroductions(peer), `${where}: no version is blamed for a disk error`).toEqual([])
    }

    it('loses no acknowledged call, and the upgrade continues', { timeout }, async () => {
      const rows = select((await enumerate()).filter(row => faultFilter.test(JSON.stringify(row))))
      const sampled = faultsPerWindow === 'all' ? rows : sample(rows, Number(faultsPerWindow), createSeededRandom(name))
      const chosen = isSampledRun
        ? [...new Set([...sampled, ...sampleEachKind(name, rows, row => row.error)])]
        : sampled
      console.log(`${name}: ${chosen.length} of ${rows.length} injections, seed ${seed}`)
      // LevelDB numbers its files differently in each run, so many injections never trigger. Spare cases replace them until enough have triggered.
      const spares = sample(
        rows.filter(row => !chosen.includes(row)),
        Math.max(chosen.length, sparesMin),
        createSeededRandom(`${name}, spares`)
      )
      for (const row of [...chosen, ...spares]) {
        if (tried >= chosen.length && struckCount() > chosen.length / 2) break
        tried++
        await suffer(row).catch((thrown: unknown) => {
          failed.push(`${JSON.stringify(row)}: ${String(thrown)}, ${String((thrown as Error).cause)}`)
          console.log(failed.at(-1))
        })
      }
      expect(failed).toEqual([])
      // Skip this check if a filter is set. A filter selects only a few system calls, and this run might not make any of them.
      if (faultFilter.source === '(?:)') expect(struckCount()).toBeGreaterThan(chosen.length / 2)
    })
  })
}

async function listFailedIntroductions(peer: LocalPeer): Promise<number[]> {
  const journal = decodeJournal(await readFile(join(peer.dataDirectory, 'journal')))
  const records = journal.outcome === 'damaged' ? [] : journal.records
  return records.flatMap(({ type, body }) => {
    const { version, phase } = body as { version: number; phase?: string }
    return type === 'phase' && phase === 'introduceFailed' ? [version] : []
  })
}

function listPossibleFaults(
  traced: readonly TracedCall[],
  dataDirectory: string,
  table: typeof errorsBySyscall
): readonly SyscallFault[] {
  const counts = new Map<string, number>()
  const ofFiles = traced.filter(({ path = '' }) => unstablePathPattern.test(path))
  for (const { call, path } of traced) {
    if (unstablePathPattern.test(path ?? '')) continue
    if (!processSyscalls.has(call) && path?.startsWith(dataDirectory) !== true) continue
    // Paths under `scratch` differ in each run, so group their system calls by name alone and ignore the path.
    const isNamed = !processSyscalls.has(call) && path?.startsWith(join(dataDirectory, 'scratch')) !== true
    const key = isNamed ? `${call} ${path ?? ''}` : call
    counts.set(key, (counts.get(key) ?? 0) + 1)
  }
  const named = [...counts].flatMap(([key, count]) => {
    const [call = '', path] = key.split(' ')
    // A new host warms up its database in `.warm-up`. Failures in that folder are harmless, so one failure per system call is enough.
    const isWarmUp = path?.includes('.warm-up') === true
    const errors = (table[call] ?? []).slice(0, isWarmUp ? 1 : undefined)
    return Array.from({ length: isWarmUp ? 1 : Math.min(count, nthMax) }, (_, i) => i + 1).flatMap(nth =>
      errors.map(error => ({ call, error, nth, ...omitUndefined({ path }) }))
    )
  })
  const numbered = [...new Set(ofFiles.map(({ call }) => call))].flatMap(call => {
    // strace counts the calls of each thread.
    const threads = Map.groupBy(
      traced.filter(each => each.call === call),
      each => each.pid
    )
    const most = Math.min(nthOfFilesMax, Math.max(...[...threads.values()].map(each => each.length)))
    return (table[call] ?? []).flatMap(error => Array.from({ length: most }, (_, i) => ({ call, error, nth: i + 1 })))
  })
  return [...named, ...numbered]
}

/** Selects `count` rows at random, evenly spread over the list. The same seed selects the same rows. */
function sample<T>(rows: readonly T[], count: number, random: () => number): readonly T[] {
  const stride = Math.max(1, rows.length / count)
  return Array.from(
    { length: Math.min(count, rows.length) },
    (_, i) => rows[Math.floor((i + random()) * stride)]
  ).filter(row => row !== undefined)
}

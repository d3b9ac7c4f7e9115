import { join, dirname } from 'node:path'
import { getPriority, setPriority } from 'node:os'
import { rehearsalSummaryWithoutMeasurements, type ReplayResult } from '@instar/core'
import { type HostPlan, listPlanModules, messageOf, omitUndefined, stripFullStop } from '@instar/formats'
import { measureFolderBytes, type ScratchFolderManager } from '@instar/disk'
import { shareDatabase } from '@instar/disk/level'
import {
  type IsolatedHost,
  isUpgradeAtFault,
  RehearsalNotRunError,
  rehearseInScratchFolder,
  type StateRehearsalRequest,
  type StateRehearsalResult,
  type SwitchOptions
} from '@instar/driver'
import type { SharedNamespaces } from '@instar/sandbox'
import { toStateDatabaseError, type EntryReplayResult, type StateSampleLimits } from '@instar/simulator-runtime/peer'
import { buildNodePermissionArguments } from '../supervisor/confinement.js'
import type { HostProcessInit } from '../supervisor/host-child.js'
import { toModuleKey } from '../protocol/host-protocol.js'
import { HostProcess } from '../supervisor/host-process.js'

export type HostRehearsalInit = Omit<HostProcessInit, 'plan' | 'stateDirectory' | 'scratch' | 'reach'> & {
  readonly scratch: ScratchFolderManager
  readonly signal: AbortSignal
}

/**
 * Tries new code before the peer uses it (§2). For each plan, a new process imports all modules, opens a temporary state, runs the
 * transforms, and closes the state. All plans share one state, which starts empty. The process cannot read the peer's data, and never has
 * access to the machine's network. Code that throws, exits, loops or fills the memory fails here, and no call is affected (P2).
 *
 * @param work runs while the state is open
 * @param network a private network namespace, in which a rehearsed program listens at the port that the plans name
 * @throws InstarError
 */
export async function rehearseOnEmptyState<T>(
  { scratch, ...init }: HostRehearsalInit,
  plans: readonly HostPlan[],
  work: (code: IsolatedHost) => T | Promise<T>,
  network?: SharedNamespaces
): Promise<T[]> {
  const results: T[] = []
  const folder = await scratch.make('rehearsal-')
  try {
    for (const plan of plans) {
      const host = await startRehearsalHost({ ...init, plan }, { folder }, {}, network)
      try {
        await host.load(init.signal)
        await host.open({ signal: init.signal })
        results.push(await work(toCallableHost(host)))
        await host.drain()
        await host.close()
      } finally {
        await host.kill()
      }
    }
    return results
  } finally {
    // If the folder cannot be deleted now, the next cleanup deletes it.
    await scratch.remove(folder).catch((thrown: unknown) => init.log.warn(messageOf(thrown)))
  }
}

/**
 * Returns a narrow view of an open host: its plan, its façades (the versions that it serves, with their methods), and a function that calls
 * the host.
 */
export function toCallableHost({ plan, facades, channel }: HostProcess): IsolatedHost {
  return { plan, facades, call: (header, body, signal) => channel.request(header, body, { signal }) }
}

type RehearsalKind = Omit<NonNullable<HostProcessInit['scratch']>, 'execArgv'>

/**
 * Starts a process with its state in `folder`. The process can write only to that folder. It can read only the code of its plans, and the
 * folder `tables`, to which a copy of the state refers.
 */
async function startRehearsalHost(
  init: Omit<HostProcessInit, 'stateDirectory' | 'scratch' | 'reach'>,
  { folder, tables }: { readonly folder: string; readonly tables?: string },
  kind: RehearsalKind = {},
  namespaces?: SharedNamespaces
): Promise<HostProcess> {
  const modules = new Map<string, string>()
  const plans = [init.plan, kind.back, kind.running].filter(each => each !== undefined)
  for (const ref of plans.flatMap(listPlanModules)) modules.set(toModuleKey(ref), await init.modulePath(ref))
  const readable = [...Array.from(modules.values(), path => dirname(path)), ...(tables === undefined ? [] : [tables])]
  return new HostProcess({
    ...init,
    modulePath: ref => modules.get(toModuleKey(ref)) ?? init.modulePath(ref),
    stateDirectory: join(folder, 'state'),
    reach: {
      read: readable,
      write: [folder],
      isRehearsal: true,
      namespaces
    },
    scratch: { ...kind, execArgv: buildNodePermissionArguments(readable, [folder]) }
  })
}

/** A request to rehearse on a copy of the state. */
export interface StateRehearsalInit extends HostRehearsalInit, StateRehearsalRequest {
  /** The directory of the real state. The rehearsal's process cannot access it. */
  readonly stateDirectory: string
  /** The plan of the host that serves real calls. Set only if the upgrade does not convert the state. */
  readonly running: HostPlan | undefined
}

/**
 * Rehearses an upgrade once, on a copy of the real state. The result must pass the author's check, and contain only decodable entries.
 * Crashes are not simulated here: `instar upgrade check` tests that a transform survives them (R13).
 *
 * The copy shares the table files of the real state, so it needs little time and disk space. The transform runs in a separate low-priority
 * process that can access only the copy. The copy is deleted afterwards. This function never throws.
 */
export function rehearseOnStateCopy(init: StateRehearsalInit): Promise<StateRehearsalResult> {
  const { scratch, log, onProgress } = init
  return rehearseInScratchFolder({ scratch: () => scratch, log }, init, async (folder, signal) => {
    const copyMs = await copyStateToFolder(folder, init)
    const sharedBytes = await measureFolderBytes(folder)
    onProgress({ stage: 'rehearsing' })
    const onStage: SwitchOptions['onStage'] = (_, { transform, isCounting }) =>
      onProgress({
        stage: isCounting ? 'counting the data' : 'rehearsing',
        ...omitUndefined({ done: transform?.done, total: transform?.total })
      })
    const { before, after, replayed, ...run } = await withHostOnStateCopy({ ...init, signal }, folder, host =>
      host.rehearse({ signal, onStage }, init.counts)
    )
    const replay = replayed !== undefined && replayed.readCount > 0 ? toReplay(replayed) : undefined
    const diskBytes = Math.max(0, (await measureFolderBytes(folder)) - sharedBytes)
    const sizes = {
      entries: before.entries,
      bytesBefore: before.bytes,
      entriesAfter: after.entries,
      bytesAfter: after.bytes
    }
    return { ...sizes, files: 0, diskBytes, ...run, ...omitUndefined({ replay }), copyMs }
  })
}

/** Limits for the sample of entries, so that a large state does not delay an urgent patch. */
const sampleLimits: StateSampleLimits = { entriesMax: 20_000, bytesMax: 16 * 1024 * 1024 }

/**
 * Passes a sample of the real state's entries to the new version's `readEntry`, the author's check of a stored entry. This happens in a
 * separate process. The upgrade itself is neither run nor measured. Never rejects.
 */
export function replaySampledEntries(init: StateRehearsalInit): Promise<StateRehearsalResult> {
  const { scratch, log, running, onProgress } = init
  return rehearseInScratchFolder({ scratch: () => scratch, log }, init, async (folder, signal) => {
    const copyMs = await copyStateToFolder(folder, init)
    onProgress({ stage: 'rehearsing' })
    const { stateVersion, replay } = await withHostOnStateCopy({ ...init, signal }, folder, async host => {
      const replayed = await host.replayEntries(sampleLimits, signal)
      return { stateVersion: replayed.stateVersion, replay: toReplay(replayed) }
    }).catch((thrown: unknown) => {
      if (!isUpgradeAtFault(thrown, signal)) throw thrown
      // The hang or the crash may be the fault of the version that runs now. So the new version is only stopped, and not marked as failed.
      // It can still be accepted with `instar resume`.
      const result = `did not finish: ${stripFullStop(messageOf(thrown))}`
      const findings = [{ check: 'storedEntry', subject: 'readEntry', result }] as const
      return { stateVersion: running?.object.version ?? 0, replay: { isOfEntries: true, reads: 0, findings } as const }
    })
    const entries = { entries: replay.reads, entriesAfter: replay.reads }
    return { ...rehearsalSummaryWithoutMeasurements, stateVersion, ...entries, copyMs, unread: [], replay }
  })
}

function toReplay({ readCount, refused }: EntryReplayResult): ReplayResult {
  const replay = { isOfEntries: true, reads: readCount, findings: [] } as const
  if (refused === undefined) return replay
  const { count, keys, error } = refused
  const more = count > keys.length ? ` and ${count - keys.length} more` : ''
  const names = `${count === 1 ? 'entry' : 'entries'} ${keys.map(key => messageOf(key, 60)).join(', ')}${more}`
  const result = `refuses the ${names}: ${stripFullStop(messageOf(error, 250))}`
  return { ...replay, findings: [{ check: 'storedEntry', subject: 'the new version', result }] }
}

/** Replaces the copy of the state in `folder` with a fresh one. Returns the milliseconds that this took. @throws RehearsalNotRunError */
export async function copyStateToFolder(folder: string, { stateDirectory, now }: StateRehearsalInit): Promise<number> {
  const [begun, copy] = [now(), toCopyFolders(folder)]
  try {
    await shareDatabase(stateDirectory, join(copy.folder, 'state'), copy.tables)
  } catch (thrown) {
    throw new RehearsalNotRunError(toStateDatabaseError(thrown, folder))
  }
  return now() - begun
}

function toCopyFolders(folder: string): { readonly folder: string; readonly tables: string } {
  return { folder: join(folder, 'copy'), tables: join(folder, 'tables') }
}

/** Runs `work` with a loaded process that can access only the copy in `folder`. @throws InstarError, RehearsalNotRunError */
export async function withHostOnStateCopy<T>(
  init: StateRehearsalInit,
  folder: string,
  work: (host: HostProcess) => Promise<T>,
  kind: RehearsalKind = { isCopy: true, ...omitUndefined({ back: init.back, running: init.running }) }
): Promise<T> {
  const { signal, log } = init
  const host = await startRehearsalHost(init, toCopyFolders(folder), kind)
  try {
    // Lower the rehearsal's priority below that of the serving host, but only a little. A much lower priority would starve the rehearsal on
    // a busy machine.
    setPriority(host.pid, getPriority() + 2)
  } catch (err) {
    log.debug({ err }, 'could not lower the priority of a scratch process')
  }
  try {
    await host.load(signal)
    return await work(host)
  } catch (thrown) {
    signal.throwIfAborted()
    if (await wasKilledFromOutside(host)) throw new RehearsalNotRunError(thrown)
    throw thrown
  } finally {
    await host.kill()
  }
}

/** Whether the process has ended through no fault of the upgrade, for example because the kernel ran out of memory. */
export async function wasKilledFromOutside(host: HostProcess): Promise<boolean> {
  const exit = host.alive ? undefined : await host.exited
  return exit?.signal === 'SIGKILL' && exit.watch === undefined
}

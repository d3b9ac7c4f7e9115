import { join, dirname } from 'node:path'
import { getPriority, setPriority } from 'node:os'
import {
  type HostPlan,
  listPlanModules,
  messageOf,
  omitUndefined,
  rehearsalSummaryWithoutMeasurements,
  type ReplayResult,
  stripFullStop
} from '@instar/core'
import { measureFolderBytes, type ScratchFolderManager } from '@instar/disk'
import {
  type IsolatedHost,
  isUpgradeAtFault,
  RehearsalNotRunError,
  rehearseInScratchFolder,
  type StateRehearsalRequest,
  type StateRehearsalResult
} from '@instar/driver'
import type { SharedNamespaces } from '@instar/sandbox'
import type {
  CopiedState,
  EntryReplayResult,
  StateCopyOptions,
  StateSampleLimits
} from '@instar/simulator-runtime/host'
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
      const host = await startRehearsalHost({ ...init, plan }, folder, {}, network)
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

/** Starts a process with its state in `folder`. The process can read only the code of its plans, and write only to that folder. */
async function startRehearsalHost(
  init: Omit<HostProcessInit, 'stateDirectory' | 'scratch' | 'reach'>,
  folder: string,
  kind: RehearsalKind = {},
  namespaces?: SharedNamespaces
): Promise<HostProcess> {
  const modules = new Map<string, string>()
  const plans = [init.plan, kind.back, kind.running].filter(each => each !== undefined)
  for (const ref of plans.flatMap(listPlanModules)) modules.set(toModuleKey(ref), await init.modulePath(ref))
  const readable = [...modules.values()].map(path => dirname(path))
  return new HostProcess({
    ...init,
    modulePath: ref => modules.get(toModuleKey(ref)) ?? init.modulePath(ref),
    stateDirectory: join(folder, 'state'),
    // Guard against a symlink attack: the code of the serving class could replace the folder with a symbolic link. A mount in the form `{
    // from, to }` does not follow links.
    reach: {
      read: readable,
      write: [{ from: folder, to: folder }],
      isRehearsal: true,
      namespaces
    },
    scratch: { ...kind, execArgv: buildNodePermissionArguments(readable, [folder]) }
  })
}

/** A request to rehearse on a copy of the state, together with the function that makes the copy. */
export interface StateRehearsalInit extends HostRehearsalInit, StateRehearsalRequest {
  /** The directory of the real state. The rehearsal only measures its size. */
  readonly stateDirectory: string
  /** The plan (the versions and their code) of the host that serves real calls. Set only if the upgrade does not convert the state. */
  readonly running: HostPlan | undefined
  readonly copyState: (to: string, options: StateCopyOptions) => Promise<CopiedState>
}

/**
 * Rehearses an upgrade once, on a copy of the real state. The result must pass the author's check, and contain only decodable entries.
 * Crashes are not simulated here: `instar upgrade check` tests that a transform survives them (R13).
 *
 * The serving host makes the copy while it keeps serving calls. The transform runs in a separate low-priority process that can access only
 * the copy. The copy is deleted afterwards. This function never throws.
 */
export function rehearseOnStateCopy(init: StateRehearsalInit): Promise<StateRehearsalResult> {
  const { scratch, stateDirectory, log, now, onProgress } = init
  const place = { scratch: () => scratch, measure: () => measureFolderBytes(stateDirectory), log }
  return rehearseInScratchFolder(place, init, async (folder, signal) => {
    const begun = now()
    const copied = await copyStateToFolder(folder, { ...init, signal })
    const copyMs = now() - begun
    const before = await measureFolderBytes(folder)
    const report = (done?: number): void =>
      onProgress({ stage: 'rehearsing', ...omitUndefined({ done }), total: copied.entries })
    report()
    const result = await withHostOnStateCopy({ ...init, signal }, folder, host =>
      host.rehearse({ signal, onStage: (_, { transform }) => report(transform?.done) }, init.counts)
    )
    const { entries: entriesAfter, bytes: bytesAfter, replayed, ...run } = result
    const replay = replayed !== undefined && replayed.readCount > 0 ? toReplay(replayed) : undefined
    const diskBytes = Math.max(0, (await measureFolderBytes(folder)) - before)
    const sizes = { entries: copied.entries, files: 0, bytesBefore: copied.bytes, entriesAfter, bytesAfter, diskBytes }
    return { stateVersion: copied.meta.current, ...sizes, ...run, ...omitUndefined({ replay }), copyMs }
  })
}

/**
 * Limits for the sample of entries, so that a large state does not delay an urgent patch. The time limit applies separately to copying the
 * entries and to passing them to `readEntry`.
 */
const sampleLimits: StateSampleLimits = { entriesMax: 20_000, bytesMax: 16 * 1024 * 1024, durationMsMax: 5000 }

/**
 * Passes a sample of the real state's entries to the new version's `readEntry`, the author's check of a stored entry. This happens in a
 * separate process. The upgrade itself is neither run nor measured. Never rejects.
 */
export function replaySampledEntries(init: StateRehearsalInit): Promise<StateRehearsalResult> {
  const { scratch, log, now, onProgress } = init
  return rehearseInScratchFolder({ scratch: () => scratch, log }, init, async (folder, signal) => {
    const begun = now()
    const { entries, meta } = await copyStateToFolder(folder, { ...init, signal }, sampleLimits)
    const copyMs = now() - begun
    onProgress({ stage: 'rehearsing' })
    const replay = await withHostOnStateCopy({ ...init, signal }, folder, async host =>
      toReplay(await host.replayEntries(sampleLimits.durationMsMax, signal))
    ).catch((thrown: unknown): ReplayResult => {
      if (!isUpgradeAtFault(thrown, signal)) throw thrown
      // The hang or the crash may be the fault of the version that runs now. So the new version is only stopped, and not marked as failed.
      // It can still be accepted with `instar resume`.
      const result = `did not finish: ${stripFullStop(messageOf(thrown))}`
      return { isOfEntries: true, reads: 0, findings: [{ check: 'storedEntry', subject: 'readEntry', result }] }
    })
    return {
      ...rehearsalSummaryWithoutMeasurements,
      stateVersion: meta.current,
      entries,
      entriesAfter: entries,
      copyMs,
      unread: [],
      replay
    }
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

/** Makes the serving host copy its state into `folder`. @throws RehearsalNotRunError */
export function copyStateToFolder(
  folder: string,
  init: StateRehearsalInit,
  sample?: StateSampleLimits
): Promise<CopiedState> {
  const { signal, onProgress } = init
  onProgress({ stage: 'copying' })
  return init
    .copyState(join(folder, 'state'), {
      signal,
      sample,
      onProgress: ({ bytes }) => onProgress({ stage: 'copying', done: bytes })
    })
    .catch((thrown: unknown) => Promise.reject(new RehearsalNotRunError(thrown)))
}

/** Runs `work` with a loaded process that can access only the copy in `folder`. @throws InstarError, RehearsalNotRunError */
export async function withHostOnStateCopy<T>(
  init: StateRehearsalInit,
  folder: string,
  work: (host: HostProcess) => Promise<T>,
  kind: RehearsalKind = { isCopy: true, ...omitUndefined({ back: init.back, running: init.running }) }
): Promise<T> {
  const { signal, log } = init
  const host = await startRehearsalHost(init, folder, kind)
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

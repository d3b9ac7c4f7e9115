import { join, dirname } from 'node:path'
import { getPriority, setPriority } from 'node:os'
import { codeOfPlan, messageOf, type HostPlan, defined } from '@instar/core'
import { type ScratchFolder, sizeOfFolder } from '@instar/disk'
import { type Visited, NotTried, rehearseOnCopy, type StateRehearsal, type StateRehearsalResult } from '@instar/driver'
import type { CopiedState, RehearsalRun, CopyOptions } from '@instar/simulator-runtime/host'
import { confinement } from '../supervisor/confinement.js'
import type { HostProcessInit } from '../supervisor/host-child.js'
import { moduleKey } from '../protocol/host-protocol.js'
import { HostProcess } from '../supervisor/host-process.js'

export type RehearsalInit = Omit<HostProcessInit, 'plan' | 'stateDirectory' | 'scratch' | 'reach'> & {
  readonly scratch: ScratchFolder
  readonly signal: AbortSignal
}

/**
 * Tries new code before the peer uses it (§2). For each plan, a new process imports all modules, opens a temporary state, runs the
 * transforms, and closes the state. All plans share one state, which starts empty. The process cannot read the peer's data, and has no
 * network unless its plan has a port. Code that throws, exits, loops or fills the memory fails here, and no call is affected (P2).
 *
 * @param work runs while the state is open
 * @throws InstarError
 */
export async function rehearse<T>(
  { scratch, ...init }: RehearsalInit,
  plans: readonly HostPlan[],
  work: (code: Visited) => T | Promise<T>
): Promise<T[]> {
  const results: T[] = []
  const folder = await scratch.make('rehearsal-')
  try {
    for (const plan of plans) {
      const host = await startRehearsalHost({ ...init, plan }, folder)
      try {
        await host.load(init.signal)
        await host.open({ signal: init.signal })
        const call: Visited['call'] = (header, body, signal) => host.channel.request(header, body, { signal })
        results.push(await work({ plan, facades: host.facades, call }))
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

/** Starts a process with its state in `folder`. The process can read only the code of its plans, and write only to that folder. */
async function startRehearsalHost(
  init: Omit<HostProcessInit, 'stateDirectory' | 'scratch' | 'reach'>,
  folder: string,
  kind: Omit<NonNullable<HostProcessInit['scratch']>, 'execArgv'> = {}
): Promise<HostProcess> {
  const modules = new Map<string, string>()
  const plans = kind.back === undefined ? [init.plan] : [init.plan, kind.back]
  for (const ref of plans.flatMap(codeOfPlan)) modules.set(moduleKey(ref), await init.modulePath(ref))
  const readable = [...modules.values()].map(path => dirname(path))
  return new HostProcess({
    ...init,
    modulePath: ref => modules.get(moduleKey(ref)) ?? init.modulePath(ref),
    stateDirectory: join(folder, 'state'),
    // A serving class can replace the folder. This form of a mount follows no link.
    reach: {
      read: readable,
      write: [{ from: folder, to: folder }],
      isRehearsal: true,
      hasNetwork: init.plan.object.port !== undefined
    },
    scratch: { ...kind, execArgv: confinement(readable, [folder]) }
  })
}

interface StateRehearsalInit extends RehearsalInit, StateRehearsal {
  /** The directory of the real state. The rehearsal only measures its size. */
  readonly stateDirectory: string
  readonly copyState: (to: string, options: CopyOptions) => Promise<CopiedState>
}

/**
 * Rehearses an upgrade once, on a copy of the real state. The result must pass the author's check, and contain only decodable entries.
 * `instar upgrade check` tests that a transform survives a crash (R13).
 *
 * The serving host makes the copy while it keeps answering calls. The transform runs in a separate low-priority process that can access
 * only the copy. The copy is deleted afterwards. This function never throws.
 */
export function rehearseState(init: StateRehearsalInit): Promise<StateRehearsalResult> {
  const { scratch, stateDirectory, log, now, onProgress } = init
  const place = { scratch: () => scratch, measure: () => sizeOfFolder(stateDirectory), log }
  return rehearseOnCopy(place, init, async (folder, signal) => {
    const begun = now()
    onProgress({ stage: 'copying' })
    const copied = await init
      .copyState(join(folder, 'state'), {
        signal,
        onProgress: ({ bytes }) => onProgress({ stage: 'copying', done: bytes })
      })
      .catch((thrown: unknown) => Promise.reject(new NotTried(thrown)))
    const copyMs = now() - begun
    const before = await sizeOfFolder(folder)
    const { entries: entriesAfter, bytes: bytesAfter, ...run } = await runUpgrade({ ...init, signal }, folder, copied)
    const diskBytes = Math.max(0, (await sizeOfFolder(folder)) - before)
    const sizes = { entries: copied.entries, files: 0, bytesBefore: copied.bytes, entriesAfter, bytesAfter, diskBytes }
    return { stateVersion: copied.meta.current, ...sizes, ...run, copyMs }
  })
}

async function runUpgrade(init: StateRehearsalInit, folder: string, copied: CopiedState): Promise<RehearsalRun> {
  const { back, signal, onProgress, log } = init
  const report = (done?: number): void =>
    onProgress({ stage: 'rehearsing', ...defined({ done }), total: copied.entries })
  const host = await startRehearsalHost(init, folder, { isCopy: true, ...defined({ back }) })
  try {
    // Prefer the host that answers calls, but only a little. A much lower priority would starve the rehearsal on a busy machine.
    setPriority(host.pid, getPriority() + 2)
  } catch (err) {
    log.debug({ err }, 'could not lower the priority of a scratch process')
  }
  try {
    report()
    await host.load(signal)
    return await host.rehearse({ signal, onStage: (_, { transform }) => report(transform?.done) })
  } catch (thrown) {
    signal.throwIfAborted()
    // If the process was killed from outside, for example by the kernel when memory ran low, the upgrade is not at fault.
    const exit = host.alive ? undefined : await host.exited
    if (exit?.signal === 'SIGKILL' && exit.watch === undefined) throw new NotTried(thrown)
    throw thrown
  } finally {
    await host.kill()
  }
}

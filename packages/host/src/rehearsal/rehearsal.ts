import { dirname, join } from 'node:path'
import { codeOfPlan, InstarError, messageOf, type HostPlan } from '@instar/core'
import type { ScratchFolder } from '@instar/disk'
import type { ConfigValues } from '@instar/simulator-runtime'
import { confinement } from '../supervisor/confinement.js'
import type { HostProcessInit } from '../supervisor/host-child.js'
import { moduleKey } from '../protocol/host-protocol.js'
import { HostProcess } from '../supervisor/host-process.js'

export interface RehearsalInit extends Pick<
  HostProcessInit,
  'modulePath' | 'network' | 'log' | 'onException' | 'record' | 'sandbox'
> {
  /**
   * The code and versions to run in each rehearsal step. For example, step 1 runs the future simulation object, and step 2 runs the
   * upgraded object. All steps share one state, which starts empty.
   */
  readonly plans: readonly HostPlan[]
  /** The operator's configuration values. If the new code needs other values, the rehearsal fails with `ConfigNeeded`. */
  readonly config?: ConfigValues
  readonly scratch: ScratchFolder
  /** Returns monotonic milliseconds. */
  readonly now: () => number
  readonly signal?: AbortSignal
}

export type RehearsalResult =
  | { readonly ok: true; readonly elapsedMs: number }
  | { readonly ok: false; readonly error: InstarError; readonly elapsedMs: number }

/**
 * Tries new code before the peer uses it (§2). For each step, a new process imports all modules, opens a temporary state, runs the
 * transforms, and closes the state. The process has no network and cannot read the peer's data. Code that throws, exits, loops or fills the
 * memory fails here, and no call is affected (P2). Never throws.
 */
export async function rehearse(init: RehearsalInit): Promise<RehearsalResult> {
  const { now } = init
  const startedAt = now()
  let scratch: string | undefined
  try {
    scratch = await init.scratch.make('rehearsal-')
    for (const plan of init.plans) await rehearsePlan(init, plan, scratch)
    return { ok: true, elapsedMs: now() - startedAt }
  } catch (thrown) {
    const error =
      thrown instanceof InstarError
        ? thrown
        : new InstarError('HostFailed', `The rehearsal failed: ${messageOf(thrown)}.`, { cause: thrown })
    return { ok: false, error, elapsedMs: now() - startedAt }
  } finally {
    // If the folder cannot be deleted now, the next cleanup deletes it.
    if (scratch !== undefined)
      await init.scratch.remove(scratch).catch((thrown: unknown) => init.log.warn(messageOf(thrown)))
  }
}

async function rehearsePlan(init: RehearsalInit, plan: HostPlan, scratch: string): Promise<void> {
  const host = await startRehearsalHost({ ...init, plan }, scratch)
  try {
    await host.load(init.signal)
    await host.open({ signal: init.signal })
    await host.drain()
    await host.close()
  } finally {
    await host.kill()
  }
}

/** Starts a process with its state in `folder`. The process can read only the code of its plans, and write only to that folder. */
export async function startRehearsalHost(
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
    // A serving class can replace the folder, also on the data's own disk. This form of a mount follows no link.
    reach: {
      read: readable,
      write: [{ from: folder, to: folder }],
      isRehearsal: true,
      hasNetwork: kind.callsProgram === true
    },
    scratch: { ...kind, execArgv: confinement(readable, [folder]) }
  })
}

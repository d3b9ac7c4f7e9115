import { getPriority, setPriority } from 'node:os'
import { join } from 'node:path'
import { defined } from '@instar/core'
import { sizeOfFolder } from '@instar/disk'
import { NotTried, rehearseOnCopy, type StateRehearsal, type StateRehearsalResult } from '@instar/driver'
import type { CopiedState, RehearsalRun, CopyOptions } from '@instar/simulator-runtime/host'
import { startRehearsalHost, type RehearsalInit } from './rehearsal.js'

export interface StateRehearsalInit extends RehearsalInit, StateRehearsal {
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

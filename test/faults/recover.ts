import type { LocalPeer } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'

/** A condition that a peer must fulfil after a fault has ended. */
export type StatusCondition = (status: PeerStatus) => boolean

export const phaseOf = ({ versions }: PeerStatus, version = 2): string | undefined =>
  versions.find(each => each.version === version)?.phase

export const isServing = ({ served, host }: PeerStatus): boolean =>
  served !== undefined && (host.pid ?? host.isIdle) !== undefined

export const hasUpgraded: StatusCondition = status => status.running.version === 2 && isServing(status)

const abandonedPhases = new Set(['introduceFailed', 'failed', 'halted'])
const waitTimeoutMs = 90_000
const roundsMax = 8

/**
 * Does what an operator would do after reading the status: restarts a peer that has ended or asks for a restart, and resumes a failed
 * version. Fails if the peer needs any other help.
 *
 * @returns the steps that were necessary
 * @throws Error if the peer does not reach the expected condition, or if its state is damaged
 */
export async function recoverAsOperator(
  peer: LocalPeer,
  goal: StatusCondition,
  where: string
): Promise<readonly string[]> {
  const recoverySteps: string[] = []
  for (let round = 0; round < roundsMax; round++) {
    if (!peer.running) {
      recoverySteps.push('a start')
      await peer.start()
    }
    let last: PeerStatus | undefined
    const isDecided = (status: PeerStatus): boolean => {
      last = status
      return goal(status) || abandonedPhases.has(phaseOf(status) ?? '') || status.problems.some(requiresRestart)
    }
    const status = await peer.until('continues', isDecided, waitTimeoutMs).catch(async (thrown: unknown) => {
      // The peer may have exited during the request, and the test detects an exit only after a short delay.
      if (peer.running) await Promise.race([peer.ended(), new Promise(resolve => setTimeout(resolve, 5000).unref())])
      if (peer.running) throw new Error(`${where}: it is stuck`, { cause: thrown })
      return last
    })
    if (!peer.running || status === undefined) continue
    const damage = status.problems.find(each => /damaged|do not belong together|another history|is empty/.test(each))
    if (damage !== undefined) throw new Error(`${where}: ${damage}`)
    if (goal(status)) return recoverySteps
    const phase = phaseOf(status) ?? ''
    if (abandonedPhases.has(phase)) {
      recoverySteps.push(`resume of ${phase}: ${status.versions.find(each => each.version === 2)?.reason ?? ''}`)
      // If this request gets lost, the next round of the loop repeats it.
      await peer.control.resume(2).catch(() => undefined)
    } else {
      recoverySteps.push(`another start: ${status.problems.join(' | ')}`)
      await peer.stop()
    }
  }
  throw new Error(`${where}: it does not continue after these steps: ${recoverySteps.join('; ')}`)
}

/** Resumes version 2 if it has failed at the peer. */
export async function retryIfFailed(peer: LocalPeer): Promise<void> {
  if (['introduceFailed', 'failed', 'rolledBack'].includes(phaseOf(await peer.status()) ?? ''))
    await peer.control.resume(2)
}

/**
 * Approves version 2 again after a fault. Ignores the `BadInput` error that the peer returns if an earlier approval has already taken it
 * past the trial.
 */
export async function approveAgain(peer: LocalPeer): Promise<void> {
  await retryIfFailed(peer)
  await peer.control.approve(2).catch((thrown: unknown) => {
    if ((thrown as { code?: string }).code !== 'BadInput') throw thrown
  })
}

/** Tells whether a problem in the status asks the operator to restart the peer. The peer solves all other problems without a restart. */
export const requiresRestart = (problem: string): boolean => problem.includes('start the peer again')

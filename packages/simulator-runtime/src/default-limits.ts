import type { HostPlan } from '@instar/core'
import type { HostRuntimeLimits } from './host-types.js'

export const defaultLimits: HostRuntimeLimits = {
  lockedMsMax: 10_000,
  sessionsMax: 2048,
  outcomesMax: 16_384,
  sessionWindow: 256,
  keptAnswerBytesMax: 4096,
  commandsWaitingMax: 10_000,
  queriesMax: 10_000,
  flowsMax: 1000,
  lateCallBytesMax: 64 * 1024 * 1024,
  simulationMsMax: 1000,
  futureCommandMsMax: 5000,
  buildSliceMs: 2,
  buildLastRoundMax: 64,
  remainingMsMax: 3_600_000,
  outboxCallsMax: 10_000,
  outboxCallsPerPeerMax: 1000,
  outboxBytesMax: 64 * 1024 * 1024,
  outboxAgeMsMax: 24 * 3_600_000,
  outboxAttemptsMin: 5,
  outboxAttemptMs: 30_000,
  outboxRetryMsMin: 100,
  outboxRetryMsMax: 30_000
}

/** Returns the limits of a host. The operator can raise those that make a simulation object fail. */
export function limitsOf({ limits: { limitFactor = 1 } }: HostPlan): HostRuntimeLimits {
  return {
    ...defaultLimits,
    simulationMsMax: defaultLimits.simulationMsMax * limitFactor,
    futureCommandMsMax: defaultLimits.futureCommandMsMax * limitFactor
  }
}

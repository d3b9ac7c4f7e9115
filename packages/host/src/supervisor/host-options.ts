import { omitUndefined, type CallError, type HostPlan } from '@instar/formats'
import type { ScratchFolderManager } from '@instar/disk'
import type { CallHealthMonitor, HostCallHeader, SampledRead, ServiceExit, StrangerRead } from '@instar/driver'
import type { CallHeader } from '@instar/rpc'
import type { ConfigValues } from '@instar/simulator-runtime'
import type { FacadeDescription, OutgoingCall, SimulationObjectFailure } from '@instar/simulator-runtime/peer'
import type { CallQueueLimits } from './call-queue.js'
import { buildHostSandboxAccess } from './confinement.js'
import type { MethodFault } from './fault-record.js'
import type { HostProcessInit, SharedHostInit } from './host-child.js'

/** The options that a peer passes to its `HostManager`. */
export interface HostManagerInit extends SharedHostInit {
  /** Returns the operator's configuration values for a new host. Default: none. */
  readonly config?: () => ConfigValues
  /** Checks the table files of the state for damage; see `StateTableChecker.checkNewTables`. Default: no check. @throws InstarError StateDamaged */
  readonly checkTables?: (signal: AbortSignal, restFactor: number) => Promise<void>
  /** Returns the reason why no host may open the current data, or undefined if a host may. Default: no check. */
  readonly dataProblem?: () => string | undefined
  /** Sends a call from the service to another peer, using the version specified in the call (R2). @throws CallError */
  readonly outgoing: (call: OutgoingCall) => Promise<Uint8Array>
  /**
   * Runs when the host process exits unexpectedly. The engine, not the host manager, decides whether to restart the process. The exit does
   * not cancel a host switch in progress.
   */
  readonly onExit: (exit: ServiceExit) => void
  /**
   * Runs when a simulation object has failed (§7). The host then stops serving that object's version. During a trial, the peer may have to
   * roll back instead.
   */
  readonly onSimulationFailed?: (plan: HostPlan, failed: SimulationObjectFailure) => void
  /** Runs when the version on trial has written an entry that the old class cannot read; see `HostRuntimeInit`. */
  readonly onUnreadable?: (plan: HostPlan, cause: string) => void
  /** Runs when a method has violated its contract or crashed the host. */
  readonly onFault?: (fault: Omit<MethodFault, 'count' | 'lastWallMs'>) => void
  /** Runs when a simulation object has finished building its state and starts serving its version. */
  readonly onBuilt?: (plan: HostPlan, revision: number) => void
  /** Whether a caller is admitted to the network. Callers that are not admitted cannot evict the sessions of those that are. Default: false. */
  readonly isAdmitted?: (caller: string) => boolean
  /** Whether the version that serves this contract revision is committed; see `MethodBans`. Default: true. */
  readonly isCommitted?: (revision: number) => boolean
  /** Returns an error if the peer currently refuses calls that can change the state (commands and flows). Queries are always served. */
  readonly refuseCommands?: () => CallError | undefined
  /** Set at a peer of `instar dev`. Its hosts do not warm up, because an early switch matters more there than a short pause. */
  readonly dev?: { readonly inspectPort?: number | undefined } | undefined
  /** Receives the successful calls of a class, and samples some queries for the next replay. Default: no replay of queries. */
  readonly sample?:
    | {
        add(header: HostCallHeader, body: Uint8Array, facades: readonly FacadeDescription[]): void
        reads(): readonly SampledRead[]
        strangers(): readonly StrangerRead[]
      }
    | undefined
  readonly queue?: Partial<CallQueueLimits>
  readonly health?: Pick<CallHealthMonitor, 'selectWindow' | 'recordResponse' | 'recordOutgoingCalls'>
  /** Callers are asked to retry after this time if no host is running. */
  readonly retryAfterMs?: number
  /** The folder of the bundles, which a host may read in the sandbox. */
  readonly bundlesFolder?: string
  /** Where rehearsals keep their states. */
  readonly scratch: ScratchFolderManager
}

/**
 * Builds those options of a host process that come directly from the manager's options.
 *
 * @param currentPlan returns the plan that the process serves now. It differs from `plan` once the process has switched to another plan
 *   without a restart.
 */
export function buildHostProcessInit(
  init: HostManagerInit,
  plan: HostPlan,
  currentPlan: () => HostPlan
): HostProcessInit {
  const { network, peer, stateDirectory, modulePath, sandbox, openMs, watch, record, log, now } = init
  return {
    plan,
    network,
    peer,
    stateDirectory,
    modulePath,
    now,
    reach: buildHostSandboxAccess(stateDirectory, init.bundlesFolder),
    members: init.members,
    inspectPort: init.dev?.inspectPort,
    onCall: (header, body, { signal }) => init.outgoing(toOutgoingCall(header, body, signal)),
    onStale: init.onStale,
    onException: init.onException,
    onUnreadable: cause => init.onUnreadable?.(currentPlan(), cause),
    onCallsEnded: tally => init.health?.recordOutgoingCalls(currentPlan().plan, tally),
    onTimers: revisions => init.onTimers?.(revisions),
    onUnconvertedCalls: revisions => init.onUnconvertedCalls?.(revisions),
    onBuilt: revision => init.onBuilt?.(currentPlan(), revision),
    log: log.child({ host: plan.plan }),
    ...omitUndefined({ openMs, watch, record, sandbox, config: init.config?.() })
  }
}

function toOutgoingCall(header: CallHeader, body: Uint8Array, signal: AbortSignal): OutgoingCall {
  const { peer = '', kind = 'command', className, version, method, remainingMs, hops = 1, trail = '' } = header
  // The host process sends the id of the called contract in the field `chainId`.
  const { session, seq, doneBelow, isRepeat = false, chainId: contractId, traceparent } = header
  return {
    peer,
    kind,
    className,
    version,
    method,
    remainingMs,
    hops,
    trail,
    signal,
    args: body,
    ...omitUndefined({
      contractId,
      hasFallback: header.hasFallback,
      traceparent,
      request: session === undefined ? undefined : { session, seq, doneBelow, isRepeat }
    })
  }
}

import type { LocalPeer } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'
import { hasUpgraded, isServing, phaseOf, recoverAsOperator, requiresRestart, type StatusCondition } from './recover.js'
import { triggerRollback } from './services.js'
import { startConditions, type FaultSetup, type PeerFixture } from './stage.js'

/** A part of the upgrade to version 2 in which tests inject faults. `open` starts this part, and `closed` tells whether it has ended. */
export interface FaultWindow extends FaultSetup {
  readonly open: (peer: LocalPeer, publish: () => Promise<void>) => Promise<unknown>
  readonly closed: StatusCondition
  /**
   * The steps in this part of the upgrade, named as in `INSTAR_FAULTS`. The peer writes `trial` or `rolledBack` together with `running`,
   * so a kill at `running` covers them.
   */
  readonly moments: readonly string[]
  /** The steps at which the peer may have no process of the service that a test could kill. */
  readonly alone?: readonly string[]
}

const hasCommitted: StatusCondition = status => hasUpgraded(status) && phaseOf(status) === 'committed'
const hasRolledBack: StatusCondition = status =>
  phaseOf(status) === 'rolledBack' && status.running.version === 1 && isServing(status)

export const classWindows: Readonly<Record<string, FaultWindow>> = {
  'an upgrade with a transform in the pause': {
    module: 'ledger/v2',
    stable: '0s',
    from: 'waiting',
    open: peer => peer.control.approve(2),
    closed: hasCommitted,
    moments: [
      'operator',
      'evaluateSchedule@2',
      'preparing@2',
      'switchHost@2',
      'draining@2',
      'transforming@2',
      'activating@2',
      'running@2',
      'committed@2'
    ]
  },
  'an upgrade with a transform by entries': {
    module: 'ledger/v2-entries',
    stable: '0s',
    from: 'waiting',
    open: peer => peer.control.approve(2),
    closed: hasCommitted,
    moments: ['preparing@2', 'switchHost@2', 'draining@2', 'activating@2', 'running@2', 'committed@2']
  },
  'the introduction of a twin': {
    module: 'ledger/v2-twin',
    stable: '0s',
    from: 'version 1',
    open: (_, publish) => publish(),
    closed: status => isServing(status) && status.served?.[1] === 2,
    moments: ['fetchBundle', 'rehearse@2', 'introducing@2', 'switchHost@2']
  },
  'the upgrade to a twin': {
    module: 'ledger/v2-twin',
    stable: '0s',
    from: 'waiting',
    open: peer => peer.control.approve(2),
    closed: hasCommitted,
    moments: ['preparing@2', 'switchHost@2', 'running@2', 'committed@2']
  },
  'rolling back from a twin': {
    module: 'ledger/v2-twin',
    stable: '1h',
    from: 'trial',
    open: triggerRollback,
    closed: hasRolledBack,
    moments: ['rollingBack@2', 'running@1']
  }
}

const rollbackSteps = ['rollingBack@2', 'switchHost@2', 'stage-transforming', 'stage-transformed', 'running@1']

/**
 * The rollback modes that start a new host process (§8). `copy` loses the ledger lines written during the trial. The other modes keep all
 * lines.
 */
export const rollbackWindows: Readonly<Record<string, FaultWindow>> = {
  'rolling back by a reverse transform': {
    module: 'ledger/v2-back',
    back: 'transform',
    stable: '1h',
    from: 'trial',
    open: peer => peer.control.rollBack(2),
    closed: hasRolledBack,
    moments: rollbackSteps
  },
  'rolling back from a patch': {
    module: 'ledger/v1-patch',
    stable: '1h',
    from: 'trial',
    open: peer => peer.control.rollBack(2),
    closed: hasRolledBack,
    moments: rollbackSteps.filter(each => !each.startsWith('stage-transform'))
  },
  'rolling back by a copy': {
    module: 'ledger/v2',
    back: 'copy',
    stable: '1h',
    from: 'trial',
    open: peer => peer.control.rollBack(2),
    closed: hasRolledBack,
    moments: rollbackSteps.filter(each => !each.startsWith('stage-transform'))
  }
}

const program = 'ledger/program-2'

/** The fault windows for a program with a migration and a folder volume: its rehearsal, its upgrade and its rollbacks. */
export const programWindows: Readonly<Record<string, FaultWindow>> = {
  'the rehearsal of a program': {
    module: program,
    stable: '0s',
    from: 'version 1',
    open: (_, publish) => publish(),
    closed: startConditions.waiting,
    moments: ['fetchBundle', 'rehearse@2', 'introduced@2', 'rehearseState', 'rehearsed@2']
  },
  'the upgrade of a program': {
    ...classWindows['an upgrade with a transform in the pause']!,
    module: program,
    moments: [...classWindows['an upgrade with a transform in the pause']!.moments, 'stage-transformed'],
    alone: ['draining@2', 'transforming@2']
  },
  'rolling back a program to its snapshots': { ...rollbackWindows['rolling back by a copy']!, module: program },
  'rolling back a program by a reverse migration': {
    ...rollbackWindows['rolling back by a reverse transform']!,
    module: `${program}-back`,
    alone: ['stage-transforming']
  }
}

const overlap = 'ledger/overlap-2'
/** The steps of an overlapping switch during which the old and the new release both run. */
const overlapSteps = ['stage-holding@2', 'stage-opened@2', 'stage-activated@2']

/** The upgrade and the rollback of a program whose releases overlap. */
export const overlapWindows: Readonly<Record<string, FaultWindow>> = {
  'an upgrade that overlaps': {
    ...programWindows['the upgrade of a program']!,
    module: overlap,
    moments: ['switchHost@2', ...overlapSteps, 'transforming@2', 'stage-transformed', 'running@2', 'committed@2'],
    alone: []
  },
  'a rollback that overlaps': {
    module: overlap,
    stable: '1h',
    from: 'trial',
    open: peer => peer.control.rollBack(2),
    closed: hasRolledBack,
    moments: ['rollingBack@2', 'switchHost@2', ...overlapSteps, 'running@1']
  }
}

/** Whether the peer is still in its initial state, meaning that the request sent by `FaultWindow.open` had no effect. */
function isInInitialState({ from }: FaultWindow, status: PeerStatus): boolean {
  return startConditions[from](status) && (from !== 'version 1' || phaseOf(status) === undefined)
}

/**
 * Sends the request that starts one part of the upgrade, and acts as the operator until that part is complete. Repeats the request if the
 * peer refuses it, or if the peer exits before acting on it.
 *
 * @returns the recovery steps that were necessary
 */
export async function runWindowAndRecover(
  stage: PeerFixture,
  window: FaultWindow,
  where: string
): Promise<readonly string[]> {
  const { peer } = stage
  const recoverySteps: string[] = []
  for (let attempt = 1; attempt <= attemptsMax; attempt++) {
    const heardBy = peer.pid
    // Ignore an error here. If the peer has exited, only its status after the restart shows whether the request took effect.
    const isRefused = await window.open(peer, stage.publish).then(
      () => false,
      () => true
    )
    let last: PeerStatus | undefined
    const isOverOrLost: StatusCondition = status => {
      last = status
      const mayBeLost = isRefused || peer.pid !== heardBy
      return (
        window.closed(status) ||
        (mayBeLost && isInInitialState(window, status) && !status.problems.some(requiresRestart))
      )
    }
    recoverySteps.push(...(await recoverAsOperator(peer, isOverOrLost, where)))
    if (last !== undefined && window.closed(last)) return recoverySteps
    recoverySteps.push('another request')
  }
  throw new Error(`${where}: the window does not close: ${recoverySteps.join('; ')}`)
}

const attemptsMax = 4

import type { LocalPeer } from '@instar/local-network'
import type { PeerStatus } from '@instar/node/control'
import { asksForAStart, recover, hasUpgraded, isServing, phaseOf, type Goal } from './recover.js'
import { rollBackFrom } from './services.js'
import { situations, type Setting, type Stage } from './stage.js'

/** A part of the upgrade to version 2 in which tests inject faults. `open` starts this part, and `closed` tells whether it has ended. */
export interface Window extends Setting {
  readonly open: (peer: LocalPeer, publish: () => Promise<void>) => Promise<unknown>
  readonly closed: Goal
  /**
   * The steps in this part of the upgrade, named as in `INSTAR_FAULTS`. The peer writes `trial` or `rolledBack` together with `running`,
   * so a kill at `running` covers them.
   */
  readonly moments: readonly string[]
  /** The steps at which the peer may have no process of the service that a test could kill. */
  readonly alone?: readonly string[]
}

const hasCommitted: Goal = status => hasUpgraded(status) && phaseOf(status) === 'committed'
const rolledBack: Goal = status => phaseOf(status) === 'rolledBack' && status.running.version === 1 && isServing(status)

export const windows: Readonly<Record<string, Window>> = {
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
    open: rollBackFrom,
    closed: rolledBack,
    moments: ['rollingBack@2', 'running@1']
  }
}

const switchBack = ['rollingBack@2', 'switchHost@2', 'stage-transforming', 'stage-transformed', 'running@1']

/**
 * The rollback modes that start a new host process (§8). `copy` loses the ledger lines written during the trial. The other modes keep all
 * lines.
 */
export const rollbackModes: Readonly<Record<string, Window>> = {
  'rolling back by a reverse transform': {
    module: 'ledger/v2-back',
    back: 'transform',
    stable: '1h',
    from: 'trial',
    open: peer => peer.control.rollBack(2),
    closed: rolledBack,
    moments: switchBack
  },
  'rolling back from a patch': {
    module: 'ledger/v1-patch',
    stable: '1h',
    from: 'trial',
    open: peer => peer.control.rollBack(2),
    closed: rolledBack,
    moments: switchBack.filter(each => !each.startsWith('stage-transform'))
  },
  'rolling back by a copy': {
    module: 'ledger/v2',
    back: 'copy',
    stable: '1h',
    from: 'trial',
    open: peer => peer.control.rollBack(2),
    closed: rolledBack,
    moments: switchBack.filter(each => !each.startsWith('stage-transform'))
  }
}

const program = 'ledger/program-2'

/** The fault windows for a program with a migration and a folder volume: its rehearsal, its upgrade and its rollbacks. */
export const programWindows: Readonly<Record<string, Window>> = {
  'the rehearsal of a program': {
    module: program,
    stable: '0s',
    from: 'version 1',
    open: (_, publish) => publish(),
    closed: situations.waiting,
    moments: ['fetchBundle', 'rehearse@2', 'introduced@2', 'rehearseState', 'rehearsed@2']
  },
  'the upgrade of a program': {
    ...windows['an upgrade with a transform in the pause']!,
    module: program,
    moments: [...windows['an upgrade with a transform in the pause']!.moments, 'stage-transformed'],
    alone: ['draining@2', 'transforming@2']
  },
  'rolling back a program to its snapshots': { ...rollbackModes['rolling back by a copy']!, module: program },
  'rolling back a program by a reverse migration': {
    ...rollbackModes['rolling back by a reverse transform']!,
    module: `${program}-back`,
    alone: ['stage-transforming']
  }
}

const overlap = 'ledger/overlap-2'
/** The steps of an overlapping switch during which the old and the new release both run. */
const whileBothRun = ['stage-holding@2', 'stage-opened@2', 'stage-activated@2']

/** The upgrade and the rollback of a program whose releases overlap. */
export const overlapWindows: Readonly<Record<string, Window>> = {
  'an upgrade that overlaps': {
    ...programWindows['the upgrade of a program']!,
    module: overlap,
    moments: ['switchHost@2', ...whileBothRun, 'transforming@2', 'stage-transformed', 'running@2', 'committed@2'],
    alone: []
  },
  'a rollback that overlaps': {
    module: overlap,
    stable: '1h',
    from: 'trial',
    open: peer => peer.control.rollBack(2),
    closed: rolledBack,
    moments: ['rollingBack@2', 'switchHost@2', ...whileBothRun, 'running@1']
  }
}

/** Whether the peer is still in its initial state, meaning that the request sent by `Window.open` had no effect. */
function isAsBefore({ from }: Window, status: PeerStatus): boolean {
  return situations[from](status) && (from !== 'version 1' || phaseOf(status) === undefined)
}

/**
 * Sends the request that starts one part of the upgrade, and acts as the operator until that part is complete. Repeats the request if the
 * peer refuses it, or if the peer exits before acting on it.
 *
 * @returns the recovery steps that were necessary
 */
export async function openAndRecover(stage: Stage, window: Window, where: string): Promise<readonly string[]> {
  const { peer } = stage
  const took: string[] = []
  for (let words = 1; words <= wordsMax; words++) {
    const heardBy = peer.pid
    // Ignore an error here. If the peer has exited, only its status after the restart shows whether the request took effect.
    const isRefused = await window.open(peer, stage.publish).then(
      () => false,
      () => true
    )
    let last: PeerStatus | undefined
    const isOverOrLost: Goal = status => {
      last = status
      const mayBeLost = isRefused || peer.pid !== heardBy
      return window.closed(status) || (mayBeLost && isAsBefore(window, status) && !status.problems.some(asksForAStart))
    }
    took.push(...(await recover(peer, isOverOrLost, where)))
    if (last !== undefined && window.closed(last)) return took
    took.push('another request')
  }
  throw new Error(`${where}: the window does not close: ${took.join('; ')}`)
}

const wordsMax = 4

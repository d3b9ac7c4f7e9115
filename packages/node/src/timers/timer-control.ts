import { defined } from '@instar/core'
import { anyRevision } from '@instar/simulator-runtime/host'
import type { Logger } from 'pino'
import type { PeerControl } from '../control/peer-control.js'
import type { Engine } from '../engine/engine.js'
import type { HostManager } from '../host/host-manager.js'
import { routeOf } from './timer-runner.js'

/** Creates the operations behind `instar timer`. */
export function createTimerControl(
  host: HostManager,
  log: Logger,
  onCleared: () => void
): Pick<PeerControl, 'timers' | 'clearTimers'> {
  return {
    timers: async countMax =>
      (await host.timers().list(countMax)).map(({ revision, nextMs, everyMs, name, method, attempts }) => ({
        name,
        method,
        attempts,
        next: new Date(nextMs).toISOString(),
        ...defined({
          version: revision === anyRevision ? undefined : revision,
          everyMs: everyMs === 0 ? undefined : everyMs
        })
      })),
    async clearTimers(target) {
      const cleared = await host.timers().clear('name' in target ? target : { revision: target.version })
      log.info({ target, cleared }, 'the operator has cleared timers')
      onCleared()
      return cleared
    }
  }
}

/** Returns a warning for each version whose timers cannot run because the peer does not serve that version. */
export function timerProblems(engine: Pick<Engine, 'state' | 'routes'>): string[] {
  const { status, switching, timerRevisions } = engine.state.host
  if (status === 'down' || switching !== undefined) return []
  return timerRevisions
    .filter(revision => revision !== anyRevision && routeOf(engine, revision) === undefined)
    .map(
      version =>
        `The timers of version ${version} cannot run while this peer does not serve that version. \`instar timer list\` shows them, and \`instar timer clear --at-version ${version}\` removes them.`
    )
}

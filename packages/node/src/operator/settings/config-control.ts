import { once } from 'node:events'
import { isDeepStrictEqual } from 'node:util'
import {
  defined,
  firstStartWait,
  isInFirstStart,
  requiredConfigOf,
  InstarError,
  limitGate,
  type PeerState,
  toGrant,
  wholeWords
} from '@instar/core'
import type { Driver } from '@instar/driver'
import type { EndpointListeners } from '@instar/gateway'
import { endpointBoundBy, type FolderVolumes, type ProgramDriver } from '@instar/program'
import pLimit from 'p-limit'
import type { Logger } from 'pino'
import type { ConfigChange, ConfigReport } from '../schema/service-config.js'
import { readNow } from '../../clock.js'
import type { Engine } from '../../engine/engine.js'
import type { PeerEvents } from '../../engine/peer-events.js'
import type { ConfigFile } from './config-file.js'
import { assertPathsUsable, isMentioned } from './own-values.js'
import { assertKnownToPrevious } from './stored-config.js'

export interface ConfigControlInit {
  readonly serviceConfig: ConfigFile
  readonly engine: Engine
  readonly driver: Driver
  readonly endpoints: Pick<EndpointListeners, 'assertBindable' | 'status'>
  readonly volumes: Pick<FolderVolumes, 'assertBindable' | 'closedFolders'>
  readonly programs: Pick<ProgramDriver, 'markForRestart' | 'exec' | 'processes'>
  readonly events: PeerEvents
  readonly log: Logger
  /** Aborted when the peer stops. */
  readonly signal: AbortSignal
}

/** How long a configuration change waits for the new host process. This is shorter than the default timeout of the `instar` command. */
const switchMsMax = 20_000

/** The operations behind `instar service config` for a running peer. */
export class ConfigControl {
  readonly #init: ConfigControlInit
  readonly #inTurn = pLimit(1)

  constructor(init: ConfigControlInit) {
    this.#init = init
  }

  report(): ConfigReport {
    const { state } = this.#init.engine
    const pending = whyPending(state)
    const hasFailed = (pending !== undefined && pending === wholeWords(state.host.lastError)) || undefined
    return { names: this.#init.serviceConfig.names(), ...defined({ pending, hasFailed }) }
  }

  async change(change: ConfigChange): Promise<ConfigReport> {
    const unread = await this.#inTurn(() => this.#store(change))
    await this.#waitForSwitch()
    return { ...this.report(), ...defined({ unread: unread.length === 0 ? undefined : unread }) }
  }

  /** Restarts one process or the whole service, in the same way as for a changed value. @throws InstarError if it cannot restart */
  async restart(process: string | undefined): Promise<ConfigReport> {
    const { programs, engine, log } = this.#init
    if (engine.state.isWithoutService)
      throw new InstarError('BadInput', 'This peer runs no service, so nothing can restart.')
    await programs.markForRestart(process)
    log.info({ process }, 'the operator has asked for a restart')
    engine.input({ fact: 'configChanged' })
    await engine.settled()
    return this.report()
  }

  /** Validates and stores a configuration change. Returns the names of any newly set values that the running code does not read. */
  async #store(change: ConfigChange): Promise<string[]> {
    const { serviceConfig, driver, log, engine, endpoints } = this.#init
    const values = serviceConfig.after(change)
    const kinds = Object.keys(change.set ?? {}).map(name => [name.replace(/\..*|^\w+$/, ''), true] as const)
    assertKnownToPrevious(engine.state.update.launch.trial?.previous, Object.fromEntries(kinds))
    assertPathsUsable(change.set ?? {}, values, this.#init.volumes)
    const flaw = await driver.checkConfig(values)
    if (flaw !== undefined && change.set === undefined && change.unset?.every(name => toGrant(name) !== undefined))
      throw new InstarError(
        'BadInput',
        `Nothing was changed, because with this change ${flaw}: to withdraw a grant that is in use, first run \`instar peer stop\`.`
      )
    if (flaw !== undefined)
      throw new InstarError(
        'BadInput',
        `Nothing was changed, because with this change ${flaw}. Set values that the \`config\` validator of that class accepts: see its source, or ask its author. The validator's own message is hidden, because it can quote a secret.`
      )
    await endpoints.assertBindable(values)
    const declared = endpoints.status() ?? []
    const later = engine.state.log.slice(engine.state.running).flatMap(each => each.descriptor.classes)
    const awaited = later.flatMap(({ needs, program }) => [...(needs?.config ?? []), ...requiredConfigOf(program)])
    const unread = (await driver.unreadConfig(values))
      .filter(name => !declared.some(each => each.name === endpointBoundBy(name)))
      .filter(name => Object.hasOwn(change.set ?? {}, name) && !awaited.includes(name))
      .filter(name => !isMentioned(name, engine.state.host.plan?.object.program))
    if (change.dryRun === true || isDeepStrictEqual(values, serviceConfig.values)) return unread
    await serviceConfig.write(values)
    log.info({ set: Object.keys(change.set ?? {}), unset: change.unset }, 'the operator has changed the configuration')
    engine.input({ fact: 'configChanged' })
    await engine.settled()
    return unread
  }

  async #waitForSwitch(): Promise<void> {
    const { engine, events } = this.#init
    const late = AbortSignal.timeout(switchMsMax)
    const signal = AbortSignal.any([this.#init.signal, late])
    const isUnderWay = ({ host, slots }: Readonly<PeerState>) => (host.switching ?? slots.own?.request) !== undefined
    while (isUnderWay(engine.state) && whyPending(engine.state) !== undefined) {
      // Ignore an abort: the change is already stored, and the response reports it as pending.
      await once(events, 'stateChanged', { signal }).catch(() => undefined)
      if (late.aborted || this.#init.signal.aborted) return
    }
  }
}

/** Returns a message for the operator if the running host still uses old configuration values. */
export function configProblem(state: Readonly<PeerState>): string | undefined {
  const pending = state.host.status === 'up' && state.host.switching === undefined ? whyPending(state) : undefined
  return pending && `The service still uses its old configuration. ${pending}`
}

function whyPending(state: Readonly<PeerState>): string | undefined {
  const { host } = state
  if (host.status === 'up' && host.plan?.configChanges === host.configChanges) return undefined
  if (host.switching !== undefined) return 'The service is restarting.'
  if (isInFirstStart(state)) return `It restarts later, because ${firstStartWait.words}.`
  const limit = limitGate(state, 'restart', readNow())
  if (host.status === 'up' && host.lastError === undefined && !limit.open)
    return `It restarts with the new values when its group allows that: ${wholeWords(limit.why)}.`
  return wholeWords(host.lastError) ?? 'No host process has started with the stored values.'
}

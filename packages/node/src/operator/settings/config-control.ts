import { once } from 'node:events'
import { isDeepStrictEqual } from 'node:util'
import { findGroupLimitWait, firstStartWaitReason, mayBeMigratingData, type PeerState } from '@instar/core'
import {
  fullTextOf,
  InstarError,
  listFolderVolumes,
  listProgramProcesses,
  listRequiredConfigNames,
  omitUndefined,
  type ProgramPlan,
  splitGrantName
} from '@instar/formats'
import { type Driver, extractEndpointName, extractProcessName, type PluggedDriver } from '@instar/driver'
import type { EndpointListeners } from '@instar/gateway'
import pLimit from 'p-limit'
import type { Logger } from 'pino'
import type { ConfigChange, ConfigReport } from '../schema/service-config.js'
import { sampleClocks } from '../../clock.js'
import type { Engine } from '../../engine/engine.js'
import type { PeerEvents } from '../../engine/peer-events.js'
import type { ServiceConfigFile } from './config-file.js'
import { assertPreviousReleaseSupportsSettings } from './stored-config.js'

export interface ServiceConfigControlInit {
  readonly serviceConfig: ServiceConfigFile
  readonly engine: Engine
  readonly driver: Driver
  readonly endpoints: Pick<EndpointListeners, 'assertBindable' | 'status'>
  readonly programs: PluggedDriver
  readonly events: PeerEvents
  readonly log: Logger
  /** Aborted when the peer stops. */
  readonly signal: AbortSignal
}

/** How long a configuration change waits for the new host process. This is shorter than the default timeout of the `instar` command. */
const switchTimeoutMs = 20_000

/** The operations behind `instar service config` for a running peer. */
export class ServiceConfigControl {
  readonly #init: ServiceConfigControlInit
  readonly #changeQueue = pLimit(1)

  constructor(init: ServiceConfigControlInit) {
    this.#init = init
  }

  report(): ConfigReport {
    const { state } = this.#init.engine
    const pending = explainPendingConfig(state)
    const hasFailed = (pending !== undefined && pending === fullTextOf(state.host.lastError)) || undefined
    return { names: this.#init.serviceConfig.names(), ...omitUndefined({ pending, hasFailed }) }
  }

  async change(change: ConfigChange): Promise<ConfigReport> {
    const unread = await this.#changeQueue(() => this.#store(change))
    await this.#waitForSwitch()
    return { ...this.report(), ...omitUndefined({ unread: unread.length === 0 ? undefined : unread }) }
  }

  /** Restarts one process or the whole service, in the same way as after a configuration change. @throws InstarError if it cannot restart */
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
    const values = serviceConfig.previewChange(change)
    const kinds = Object.keys(change.set ?? {}).map(name => [name.replace(/\..*|^\w+$/, ''), true] as const)
    assertPreviousReleaseSupportsSettings(engine.state.update.launch.trial?.previous, Object.fromEntries(kinds))
    await this.#init.programs.assertPathsUsable(change.set ?? {}, values)
    const problem = await driver.checkConfig(values)
    if (
      problem !== undefined &&
      change.set === undefined &&
      change.unset?.every(name => splitGrantName(name) !== undefined)
    )
      throw new InstarError(
        'BadInput',
        `Nothing was changed, because with this change ${problem}: to withdraw a grant that is in use, first run \`instar peer stop\`.`
      )
    if (problem !== undefined)
      throw new InstarError(
        'BadInput',
        `Nothing was changed, because with this change ${problem}. Set values that the \`config\` validator of that class accepts: see its source, or ask its author. The validator's own message is hidden, because it can quote a secret.`
      )
    await endpoints.assertBindable(values)
    const declared = endpoints.status() ?? []
    const later = engine.state.log.slice(engine.state.running).flatMap(each => each.descriptor.classes)
    const awaited = later.flatMap(({ needs, program }) => [
      ...(needs?.config ?? []),
      ...listRequiredConfigNames(program)
    ])
    const unread = (await driver.unreadConfig(values))
      .filter(name => !declared.some(each => each.name === extractEndpointName(name)))
      .filter(name => Object.hasOwn(change.set ?? {}, name) && !awaited.includes(name))
      .filter(name => !isConfigUsedByProgram(name, engine.state.host.plan?.object.program))
    if (change.dryRun === true || isDeepStrictEqual(values, serviceConfig.values)) return unread
    await serviceConfig.write(values)
    log.info({ set: Object.keys(change.set ?? {}), unset: change.unset }, 'the operator has changed the configuration')
    engine.input({ fact: 'configChanged' })
    await engine.settled()
    return unread
  }

  async #waitForSwitch(): Promise<void> {
    const { engine, events } = this.#init
    const timeout = AbortSignal.timeout(switchTimeoutMs)
    const signal = AbortSignal.any([this.#init.signal, timeout])
    const isUnderWay = ({ host, slots }: Readonly<PeerState>) => (host.switching ?? slots.own?.request) !== undefined
    while (isUnderWay(engine.state) && explainPendingConfig(engine.state) !== undefined) {
      // Ignore an abort: the change is already stored, and the response reports it as pending.
      await once(events, 'stateChanged', { signal }).catch(() => undefined)
      if (timeout.aborted || this.#init.signal.aborted) return
    }
  }
}

/** Whether a program has the process, volume or environment variable that a configuration value's name refers to. */
function isConfigUsedByProgram(name: string, program: ProgramPlan | undefined): boolean {
  const [last, wanted] = [name.replace(/.*\./, ''), extractProcessName(name)]
  if (/^(folder|kept)\./.test(name)) return listFolderVolumes(program).includes(last)
  const processes = (program ? listProgramProcesses(program) : []).filter(each => each.name === (wanted ?? each.name))
  return processes.some(each => name.startsWith('mount.') || each.env?.[last] !== undefined)
}

/** Returns a message for the operator if the running host still uses old configuration values. */
export function findPendingConfigProblem(state: Readonly<PeerState>): string | undefined {
  const pending =
    state.host.status === 'up' && state.host.switching === undefined ? explainPendingConfig(state) : undefined
  return pending && `The service still uses its old configuration. ${pending}`
}

function explainPendingConfig(state: Readonly<PeerState>): string | undefined {
  const { host } = state
  if (host.status === 'up' && host.plan?.configChanges === host.configChanges) return undefined
  if (host.switching !== undefined) return 'The service is restarting.'
  if (mayBeMigratingData(state)) return `It restarts later, because ${firstStartWaitReason.words}.`
  const limit = findGroupLimitWait(state, 'restart', sampleClocks())
  if (host.status === 'up' && host.lastError === undefined && limit !== undefined)
    return `It restarts with the new values when its group allows that: ${fullTextOf(limit.reason)}.`
  return fullTextOf(host.lastError) ?? 'No host process has started with the stored values.'
}

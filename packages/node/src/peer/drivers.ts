// A peer runs either a class or a program. The driver for classes is built in, and the one for programs is a plug-in. The core sends a
// `HostPlan` that says what to run, and the first such plan selects the driver.

import { createFailureReason, type HostPlan, InstarError } from '@instar/formats'
import type { Driver, DriverContext, PluggedDriver } from '@instar/driver'
import { RecentQuerySampler, RecentReadSampler } from '@instar/gateway'
import { beginClassBackup } from '../backup/copy-peer.js'
import { monoMs, wallMs } from '../clock.js'
import { isPathSetting, loadServiceFiles } from '../plugins.js'
import type { PeerFoundation } from './foundation.js'

type SharedDriverInit = Pick<
  DriverContext,
  'host' | 'tables' | 'scratch' | 'members' | 'folderOf' | 'modulePath' | 'onMessages' | 'dataProblem' | 'onExit'
>

/** Creates the driver for programs, and the combined `driver`, which delegates to the driver of the service that the peer runs. */
export function createDrivers(foundation: PeerFoundation, shared: SharedDriverInit) {
  const { config, serviceConfig, directory, log, events, input, sandbox, whyNoSandbox, keys } = foundation
  const sample = config.replay ? new RecentReadSampler(monoMs, foundation.privateRoutes.table) : undefined
  const programs =
    foundation.programDriver?.createDriver({
      ...shared,
      log,
      sandbox,
      whyNoSandbox,
      input,
      wallMs,
      network: config.network,
      paths: { ...directory.paths, keys },
      limits: config.programLimits,
      silenceMs: config.timing.programSilenceMs,
      state: () => foundation.engine.state,
      config: () => serviceConfig.values,
      sample: sample && (() => sample.reads()),
      strangers: sample && (() => sample.strangers()),
      onStatusChange: () => events.emit('statusChanged'),
      onExit: exit => {
        const { plan, cause, crash } = exit
        const fault = { className: plan.className, version: plan.object.version, role: 'object', method: '' } as const
        if (crash !== undefined) events.emit('fault', { ...fault, kind: 'HostCrashed', cause })
        shared.onExit(exit)
      }
    }) ?? createAbsentDriver(foundation, shared.host)
  return { sample, programs, driver: createDelegatingDriver(shared.host, programs.driver) }
}

/** Stands in for the driver for programs. The core plans no program at a peer that does not allow programs, so nothing runs through it. */
function createAbsentDriver(
  { options, directory, keys, serviceConfig }: PeerFoundation,
  classes: Driver
): PluggedDriver {
  const done = (): Promise<void> => Promise.resolve()
  const cause = createFailureReason('programCheck', 'this peer runs no program')
  const processes = (name?: string): never[] => {
    if (name === undefined) return []
    throw new InstarError('BadInput', `This peer runs no program, and so has no process ${name}: leave out that name.`)
  }
  return {
    driver: classes,
    start: done,
    awaitFirstStart: done,
    close: done,
    gate: { enter: () => undefined, opened: done },
    bindEndpoints: () => Promise.resolve([]),
    onEndpoints: () => undefined,
    check: () => Promise.resolve({ of: 'checkProgram', ok: false, result: 'unknown', cause }),
    checkDatabases: () => Promise.resolve({ of: 'checkDatabases', ok: true }),
    processes,
    markForRestart: name => done().then(() => void processes(name)),
    exec: () =>
      Promise.reject(new InstarError('BadInput', 'This peer has no program that takes commands: see `instar status`.')),
    async assertPathsUsable(set, values) {
      // The operator may set a program's folders before allowing programs. Load the driver only for such a setting.
      if (!Object.keys(set).some(isPathSetting)) return
      const files = await loadServiceFiles(options, { ...directory.paths, keys }, serviceConfig.values)
      files.assertPathsUsable(set, values)
    },
    status: () => ({ warnings: [] }),
    lastFailure: () => undefined,
    listStateVolumes: () => [],
    listSetAside: () => [],
    beginBackup: (to, signal) => beginClassBackup(directory.paths.state, to.state, signal)
  }
}

/**
 * Creates the sampler that records a class's recent queries, so that rehearsals can replay them. Returns undefined under `instar dev`,
 * where the author changes responses on purpose and should not have to wait for a replay.
 */
export function createQuerySampler({ config, input, privateRoutes }: PeerFoundation): RecentQuerySampler | undefined {
  if (!config.replay || config.dev !== undefined) return undefined
  return new RecentQuerySampler(monoMs, () => input({ fact: 'querySampled' }), privateRoutes.table)
}

function createDelegatingDriver(classes: Driver, programs: Driver): Driver {
  const driverOf = (plan: HostPlan | undefined): Driver => (plan?.object.program === undefined ? classes : programs)
  let chosen = classes
  return {
    rehearse: (plans, signal) => driverOf(plans[0]).rehearse(plans, signal),
    rehearseState: rehearsal => driverOf(rehearsal.plan).rehearseState(rehearsal),
    switchTo: (plan, options) => (chosen = driverOf(plan)).switchTo(plan, options),
    call: (header, body, signal) => chosen.call(header, body, signal),
    get serving() {
      return chosen.serving
    },
    probe: (probe, signal) => chosen.probe(probe, signal),
    keepStates: (stay, isAsked) => chosen.keepStates(stay, isAsked),
    whileClosed: (work, signal) => chosen.whileClosed(work, signal),
    checkConfig: values => chosen.checkConfig(values),
    unreadConfig: values => chosen.unreadConfig(values),
    lastServed: () => chosen.lastServed(),
    stopService: cause => chosen.stopService(cause),
    stop: () => chosen.stop()
  }
}

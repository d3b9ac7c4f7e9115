// The only module that uses both drivers: the one for classes and the one for programs. A peer runs either a class or a program. The core
// sends a `HostPlan` that says what to run, and the first such plan selects the driver.

import type { HostPlan } from '@instar/core'
import type { Driver } from '@instar/driver'
import { RecentQuerySampler, RecentReadSampler } from '@instar/gateway'
import type { ClassDriver } from '@instar/host'
import {
  ContainerFileOwnership,
  createLiveEnvironment,
  DatabaseHealthChecker,
  FolderVolumes,
  PortAllocator,
  ProcessHistory,
  ProgramDriver,
  ProgramRunner,
  ProgramWatchdog,
  type MemberListProvider,
  type ProgramDriverInit,
  type ProgramFailureOutput
} from '@instar/program'
import { Launcher } from '@instar/sandbox'
import { monoMs, wallMs } from '../clock.js'
import { listDeclaredConfigNames } from '../operator/settings/operator-values.js'
import type { PeerFoundation } from './foundation.js'

type SharedDriverInit = Pick<ProgramDriverInit, 'tables' | 'scratch' | 'dataProblem' | 'onExit'> & {
  readonly host: ClassDriver
  readonly folderOf: (bundle: string) => Promise<string>
  readonly members: MemberListProvider
}

/**
 * Creates the driver for programs, and its helper components. Also creates the combined `driver`, which delegates to the driver for classes
 * or the driver for programs, depending on what the peer runs.
 */
export function createDrivers(foundation: PeerFoundation, { folderOf, members, ...shared }: SharedDriverInit) {
  const { config, serviceConfig, directory, log, events, input, sandbox, whyNoSandbox, keys } = foundation
  const { paths } = directory
  const launcher = new Launcher({ directory: paths.commands, log, limits: config.programLimits, sandbox, whyNoSandbox })
  const watchdog = new ProgramWatchdog({
    silenceMs: config.timing.programSilenceMs,
    onChange: problem => {
      if (problem !== undefined) input({ fact: 'programUnready' })
      events.emit('statusChanged')
    }
  })
  const ports = new PortAllocator(paths.ports)
  const volumes = new FolderVolumes({ ...paths, keys }, () => serviceConfig.values)
  const containers = new ContainerFileOwnership(paths)
  const databaseWatch = new DatabaseHealthChecker(() => serviceConfig.values)
  /** The last lines of output from the program or migration that failed most recently. */
  const failed: { output?: ProgramFailureOutput } = {}
  const environment = createLiveEnvironment(
    {
      launcher,
      folderOf,
      stateDirectory: paths.state,
      databases: paths.databases,
      volumes,
      databaseWatch,
      members,
      containers,
      declaredNames: () => listDeclaredConfigNames(foundation.engine.state),
      parts: { ...paths, isMarkedKept: volumes.isMarkedKept },
      history: new ProcessHistory(paths.processes),
      onFailed: output => (failed.output = { ...output, at: new Date(wallMs()).toISOString() })
    },
    ports
  )
  const runner = new ProgramRunner(environment, watchdog)
  const sample = config.replay ? new RecentReadSampler(monoMs) : undefined
  const programs = new ProgramDriver({
    ...shared,
    runner,
    log,
    network: config.network,
    config: () => serviceConfig.values,
    sample: sample && (() => sample.reads()),
    onFirstStart: (version, outcome) => input({ fact: 'firstStartEnded', version, outcome }),
    onExit: exit => {
      const { plan, cause, crash } = exit
      const fault = { className: plan.className, version: plan.object.version, role: 'object', method: '' } as const
      if (crash !== undefined) events.emit('fault', { ...fault, kind: 'HostCrashed', cause })
      shared.onExit(exit)
    }
  })
  const driver = createDelegatingDriver(shared.host, programs)
  return { launcher, watchdog, ports, volumes, containers, databaseWatch, failed, runner, sample, programs, driver }
}

/**
 * Creates the sampler that records a class's recent queries, so that rehearsals can replay them. Returns undefined under `instar dev`,
 * where the author changes responses on purpose and should not have to wait for a replay.
 */
export function createQuerySampler({ config, input }: PeerFoundation): RecentQuerySampler | undefined {
  if (!config.replay || config.dev !== undefined) return undefined
  return new RecentQuerySampler(monoMs, () => input({ fact: 'querySampled' }))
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

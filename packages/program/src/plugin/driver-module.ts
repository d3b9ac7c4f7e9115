// Connects the parts of this package with each other, and with a peer.

import { join } from 'node:path'
import { symlinkSafeFs } from '@instar/disk'
import type { DriverContext, DriverModule, PluggedDriver, ProgramFailureOutput } from '@instar/driver'
import { snapshotStoreOf } from '@instar/driver/files'
import { Launcher } from '@instar/sandbox'
import { loadExtendedAttributes, setExtendedAttributes, setOwner } from '../files/attributes.js'
import { ContainerFileOwnership } from '../files/containers.js'
import { FolderVolumes } from '../files/folder-volumes.js'
import { isWhiteout, makeWhiteout } from '../files/roots.js'
import { createLiveEnvironment } from '../launch/environment.js'
import { ProcessHistory } from '../launch/process-history.js'
import { DatabaseHealthChecker } from '../network/database-watch.js'
import { PortAllocator } from '../network/ports.js'
import { runProgramCheck } from '../processes/program-checks.js'
import { ProgramRunner } from '../processes/program-runner.js'
import { ProgramWatchdog } from '../processes/program-watchdog.js'
import { ProgramDriver } from '../program-driver.js'
import { TopicServer } from '../topics/topic-server.js'
import { beginProgramBackup } from './backup.js'
import { assertConfiguredPathsUsable, listDeclaredConfigNames, listEnvOverrideWarnings } from './operator-values.js'
import { createServiceFiles } from './service-files.js'

export const driverModule: DriverModule = {
  createDriver,
  filesOf: createServiceFiles,
  attributes: { isWhiteout, makeWhiteout, loadExtendedAttributes, setExtendedAttributes, setOwner }
}

function createDriver(context: DriverContext): PluggedDriver {
  const { paths, config, state } = context
  const parts = createParts(context)
  const { launcher, watchdog, ports, volumes, containers, databaseWatch, failed, runner, programs } = parts
  return {
    driver: programs,
    async start() {
      await ports.start()
      await launcher.stopLeftoverProcesses()
      await containers.open()
      // Rehearsals leave copies on other disks. Ignore errors, because the peer must start even if such a disk fails.
      await Promise.allSettled([
        symlinkSafeFs.remove(join(snapshotStoreOf(paths.state), 'scratch')),
        volumes.discardCopy()
      ])
    },
    awaitFirstStart: signal => programs.awaitFirstStart(signal),
    async close() {
      await Promise.all([launcher.killAll(), parts.topics.stop()])
      ports.stop()
    },
    gate: runner.gate,
    bindEndpoints: (program, values, isSecond) => ports.bind(program, values, isSecond),
    onEndpoints: listen => void (runner.onEndpoints = listen),
    check: name => runProgramCheck(runner, name),
    checkDatabases: program => databaseWatch.check(program),
    processes: name => programs.processes(name),
    markForRestart: name => programs.markForRestart(name),
    exec: (request, signal) => programs.exec(request, signal),
    assertPathsUsable: (set, values) => Promise.resolve().then(() => assertConfiguredPathsUsable(set, values, volumes)),
    status: () => ({
      limits: launcher.status(),
      unready: watchdog.problem,
      warnings: [...programs.warnings, ...listEnvOverrideWarnings(state(), config())]
    }),
    lastFailure: () => failed.output,
    listStateVolumes: () => volumes.partsInUse(),
    listSetAside: () => volumes.listSetAside(),
    beginBackup: (to, signal) => beginProgramBackup({ ...context, ...parts }, to, signal)
  }
}

function createParts(context: DriverContext) {
  const { paths, config, input, folderOf, members } = context
  const launcher = new Launcher({ ...context, directory: paths.commands })
  const watchdog = new ProgramWatchdog({
    silenceMs: context.silenceMs,
    onChange: problem => {
      if (problem !== undefined) input({ fact: 'programUnready' })
      context.onStatusChange()
    }
  })
  const ports = new PortAllocator(paths.ports)
  const volumes = new FolderVolumes(paths, config)
  const containers = new ContainerFileOwnership(paths)
  const databaseWatch = new DatabaseHealthChecker(config)
  const topics = new TopicServer(context)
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
      topics,
      containers,
      declaredNames: () => listDeclaredConfigNames(context.state()),
      parts: { ...paths, isMarkedKept: volumes.isMarkedKept },
      history: new ProcessHistory(paths.processes),
      onFailed: output => (failed.output = { ...output, at: new Date(context.wallMs()).toISOString() })
    },
    ports
  )
  const runner = new ProgramRunner(environment, watchdog)
  const programs = new ProgramDriver({
    ...context,
    runner,
    onFirstStart: (version, outcome) => input({ fact: 'firstStartEnded', version, outcome })
  })
  return { launcher, watchdog, ports, volumes, containers, databaseWatch, topics, failed, runner, programs }
}

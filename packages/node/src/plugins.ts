// Loads the drivers that the user has plugged in, and stands in for a driver that is absent. A peer without the driver for programs never
// touches a program's files, because it could not keep them consistent.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { InstarError } from '@instar/formats'
import type { DataPaths } from '@instar/disk'
import type { DriverModule, DriverPlugin, PeerPaths, ServiceFiles } from '@instar/driver'
import type { ConfigValues } from '@instar/simulator-runtime'
import * as z from 'zod'

export interface DriverOptions {
  /** The drivers for other services than classes, such as `programDriver()`. Default: none. */
  readonly drivers?: readonly DriverPlugin[] | undefined
}

/** Whether a data directory holds anything that only the driver for programs may change or must clean up. */
export function holdsProgram(paths: DataPaths): boolean {
  const { stateBinding, volumes, ports, images, owners, databases, commands } = paths
  return [join(paths.state, 'occupant'), stateBinding, volumes, ports, images, owners, databases, commands].some(each =>
    existsSync(each)
  )
}

const driversSchema = z.array(z.object({ kind: z.literal('program'), load: z.function() })).max(1)

/** Returns the driver for programs, if `drivers` has it. @throws InstarError BadInput if that option is malformed */
export function findProgramDriver({ drivers = [] }: DriverOptions): DriverPlugin | undefined {
  if (driversSchema.safeParse(drivers).success) return drivers[0]
  throw new InstarError('BadInput', 'The option drivers must be a list of drivers: write `drivers: [programDriver()]`.')
}

/** Loads the driver for programs. Returns undefined if `drivers` lacks it. */
export async function maybeLoadProgramDriver(options: DriverOptions): Promise<DriverModule | undefined> {
  return findProgramDriver(options)?.load()
}

/** Creates the error for work that needs the driver for programs. @param need says why, without a full stop */
export function createMissingDriverError(need: string): InstarError {
  return new InstarError(
    'BadInput',
    `${need}, but the driver for programs is missing: install the package node-program, and pass \`drivers: [programDriver()]\` from @instar/node/program.`
  )
}

/** Throws if a data directory holds a program, and `drivers` cannot handle it. @throws InstarError BadInput */
export function assertDriverPresent(options: DriverOptions, paths: DataPaths): void {
  if (findProgramDriver(options) === undefined && holdsProgram(paths))
    throw createMissingDriverError(`${paths.root} holds a program`)
}

/**
 * Returns the operations on the files of a peer's service. A class has no files besides its database, so it needs no driver for them.
 * @param values the operator's current configuration values
 * @throws InstarError BadInput if the peer holds a program, and `drivers` cannot handle it
 */
export async function loadServiceFiles(
  options: DriverOptions,
  paths: PeerPaths,
  values: ConfigValues = {}
): Promise<ServiceFiles> {
  assertDriverPresent(options, paths)
  return (await maybeLoadProgramDriver(options))?.filesOf(paths, values) ?? classFiles
}

/** Whether a configuration value names a folder or mount of a program. */
export function isPathSetting(name: string): boolean {
  return /^(folder|mount)\./.test(name)
}

const classFiles: ServiceFiles = {
  open: () => Promise.resolve(),
  listWritableFolders: () => [],
  assertPathsUsable(set) {
    const name = Object.keys(set).find(isPathSetting)
    if (name !== undefined) throw createMissingDriverError(`${name} is a setting of a program`)
  },
  adopt: () => Promise.reject(createMissingDriverError('Only a program can adopt folders')),
  assertStateComplete() {
    throw createMissingDriverError('This state belongs to a program')
  },
  assertReplaceable: ({ coverage, dataFolder }) =>
    (coverage ?? dataFolder) === undefined
      ? Promise.resolve()
      : Promise.reject(createMissingDriverError('The backup holds a program')),
  replace: ({ replacePeerFiles }) => replacePeerFiles()
}

import {
  classesAtVersion,
  describeGrant,
  endpointsOf,
  formatCommandToSetConfig,
  formatSize,
  hasContainers,
  listRequiredConfigNames,
  listSupportedPlatforms,
  satisfiesInstarRequirement,
  sourceVersionOf,
  type ClassUpgrade,
  type Descriptor,
  type VersionLog
} from '@instar/formats'

/** Lists what an upgrade requires of each peer, beyond the requirements of the version from which it starts. */
export function listNewPeerRequirements(log: VersionLog, { classes, version, runtime }: Descriptor): string[] {
  const ofClasses = classes.flatMap(upgrade => {
    const before = classesAtVersion(log, sourceVersionOf(upgrade, version)).get(upgrade.oldClass ?? '')
    const known = before === undefined ? [] : describeRequirements(before)
    return describeRequirements(upgrade).filter(each => !known.includes(each))
  })
  const isNew = log
    .slice(0, version - 1)
    .every(each => !satisfiesInstarRequirement(runtime, minimumInstarOf(each.descriptor)))
  return [...new Set(ofClasses), ...(isNew ? [`Instar ${runtime}`] : [])]
}

function describeRequirements({ needs = {}, program }: ClassUpgrade): string[] {
  const {
    config = [],
    diskBytes,
    memoryMiB,
    node,
    platforms = program ? listSupportedPlatforms(program) : ['any']
  } = needs
  // A program with a private network binds its ports only inside that network, so it needs no free port on the machine.
  const isPrivate = program?.image !== undefined || program?.privateNetwork === true
  return [
    ...[...config, ...listRequiredConfigNames(program)].map(name =>
      describeGrant(name) === undefined
        ? `the value ${name} (${formatCommandToSetConfig(name)})`
        : `a grant that ${describeGrant(name)} (${formatCommandToSetConfig(name)})`
    ),
    ...endpointsOf(program ?? {}).map(({ port }) =>
      port === undefined || isPrivate ? undefined : `the free port ${port}`
    ),
    program && 'permission to run programs (--allow-programs)',
    hasContainers(program) ? 'crun and subordinate ids' : undefined,
    platforms.includes('any') ? undefined : `the platform ${platforms.join(' or ')}`,
    node && `Node ${node}`,
    diskBytes === undefined ? undefined : `${formatSize(diskBytes)} of free disk space`,
    memoryMiB === undefined ? undefined : `${memoryMiB} MiB of free memory`
  ].filter(each => each !== undefined)
}

/** Returns the oldest release of Instar that can run a version. */
function minimumInstarOf({ runtime }: Descriptor): string {
  return runtime.slice('>='.length)
}

import {
  classesAt,
  endpointsOf,
  requiredConfigOf,
  sizeWords,
  startOf,
  type ClassUpgrade,
  type Descriptor,
  type VersionLog
} from '@instar/core'

/** Lists what an upgrade requires of each peer, beyond the requirements of the version from which it starts. */
export function newRequirements(log: VersionLog, { classes, version, runtime }: Descriptor): string[] {
  const ofClasses = classes.flatMap(upgrade => {
    const before = classesAt(log, startOf(upgrade, version)).get(upgrade.oldClass ?? '')
    const known = before === undefined ? [] : requirementsOf(before)
    return requirementsOf(upgrade).filter(each => !known.includes(each))
  })
  return [...new Set(ofClasses), ...(log[version - 2]?.descriptor.runtime === runtime ? [] : [`Instar ${runtime}`])]
}

function requirementsOf({ needs = {}, program }: ClassUpgrade): string[] {
  const { config = [], diskBytes, memoryMiB, node, platforms = Object.keys(program?.files ?? { any: '' }) } = needs
  return [
    ...[...config, ...requiredConfigOf(program)].map(name => `the value ${name} (instar service config --set ${name})`),
    ...endpointsOf(program ?? {}).map(({ port }) => (port === undefined ? undefined : `the free port ${port}`)),
    program && 'permission to run programs (--allow-programs)',
    platforms.includes('any') ? undefined : `the platform ${platforms.join(' or ')}`,
    node && `Node ${node}`,
    diskBytes === undefined ? undefined : `${sizeWords(diskBytes)} of free disk space`,
    memoryMiB === undefined ? undefined : `${memoryMiB} MiB of free memory`
  ].filter(each => each !== undefined)
}

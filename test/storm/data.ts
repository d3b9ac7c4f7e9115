// Tracks which steps and transforms have really run on one peer's data. It never reads Instar's own record, so it is an independent check.
import type { HostPlan, UpgradeStep } from '@instar/formats'
import type { DataHistory, World } from './world.js'

/** Returns the data after the peer has restored the old state of a version. */
export function dataAfterRestore(data: DataHistory, version: number): DataHistory {
  return moveToVersion(data, version, data.old[version]!)
}

/** Returns the data after a host has switched to a plan. Calls `onFault` for each step that cannot work. */
export function dataAfterSwitch(
  before: DataHistory | undefined,
  { object: { version, program }, steps, rollBack }: HostPlan,
  world: World,
  onFault: (words: string) => void
): DataHistory {
  if (before === undefined) return { version, had: world.sourcesAt(version).needs, old: {} }
  // With an exact rollback, a program keeps its current files. A twin returns to the separate state of its old version.
  if (version < before.version)
    return rollBack === 'exact' && program
      ? moveToVersion(before, version, before.had)
      : dataAfterRestore(before, version)
  return steps
    .filter(each => each.to > before.version)
    .reduce((data, step) => moveToVersion(data, step.to, applyUpgradeStep(data.had, step, world, onFault)), before)
}

function moveToVersion(data: DataHistory, version: number, had: readonly number[]): DataHistory {
  return { version, had, old: { ...data.old, [data.version]: data.had } }
}

function applyUpgradeStep(
  before: readonly number[],
  step: UpgradeStep,
  world: World,
  onFault: (words: string) => void
) {
  const transforms = [...(step.included ?? []), ...(step.transform === 'none' || step.isOnlyIncluded ? [] : [step])]
  const ran = transforms.flatMap(each => world.codeOf(each).converts ?? [])
  const had = [...before, ...ran].filter(each => each > 0 && !ran.includes(-each))
  for (const { name, version, program = step.program! } of step.missing ?? []) {
    const { folder, converts } = world.codes.get(program.bundle)!
    const { needs, reads } = world.sourcesAt(version)
    const id = folder?.find(each => each.name === name)?.id ?? (program.migrate && converts?.[0])
    if (had.some(each => ![...needs, ...reads].includes(each)))
      onFault(`runs ${name} of version ${version} on data that it does not read`)
    if (id === undefined) onFault(`runs ${name} with files that lack it`)
    else had.push(id)
  }
  return had
}

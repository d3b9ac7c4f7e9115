// Says which data an upgrade or its rollback loses. The texts say "may lose" only if the loss is unknown, and nothing if nothing is lost.

import { formatNameList, stripFullStop } from '../format.js'
import { serviceTraitsOf } from '../service-traits.js'
import type { ClassUpgrade } from './descriptor.js'
import { findOverlapBlocker } from './overlap.js'
import { describeSnapshotCoverage } from './volumes.js'

/** The names of the two versions of an upgrade in a text, such as `version 1` and `version 2`. */
export interface VersionNames {
  readonly old: string
  readonly new: string
}

/** The parts of a class upgrade's field `loses`. Each part is a list of names or the author's text, and is absent if it would be empty. */
export interface DeclaredLosses {
  /** The data that the upgrade itself deletes, such as a removed field. */
  readonly inUpgrade?: string
  /** The data that a rollback loses. */
  readonly inRollback?: string
  /** The stored types whose `down` function may drop details in a rollback. */
  readonly maybeInRollback?: string
}

/** Matches the text that a derived upgrade writes to `loses`; see `describeDataLostInRollback`. */
const derivedLossesPattern =
  /^(?:(.+?) \(the original entries are set aside\))?(?:; )?(?:(.+) \(already lost in the upgrade\))?$/s
const uncertainLossPattern = /^any detail of (.+?)(?: that `down` drops…?)?$/

/** Splits the field `loses` of a class upgrade. A hand-written text describes the rollback, unless it is the word `nothing`. */
export function splitDeclaredLosses(loses = ''): DeclaredLosses {
  const text = stripFullStop(loses.trim())
  if (/^(nothing)?$/i.test(text)) return {}
  const derived = derivedLossesPattern.exec(text)
  if (derived === null) return { inRollback: text }
  const [, lost, inUpgrade] = derived
  const names = lost?.split(', ') ?? []
  const inRollback = nameFields(names.filter(each => !uncertainLossPattern.test(each)))
  const maybeInRollback = names.flatMap(each => uncertainLossPattern.exec(each)?.[1] ?? []).join(', ')
  return {
    ...(inUpgrade !== undefined && { inUpgrade: nameFields(inUpgrade.split(', ')) }),
    ...(inRollback !== '' && { inRollback }),
    ...(maybeInRollback !== '' && { maybeInRollback })
  }
}

/** Joins the items of a derived text. Spells out those of the form `<field> in <name in stored>`, and the mark of a list that was cut. */
function nameFields(items: readonly string[]): string {
  const whole = items.map(each => each.replace(/…$/, ''))
  const placeOf = (item: string): string => /^[\w$]+( in \S+)$/.exec(item)?.[1] ?? ''
  const names = [...new Set(whole.map(placeOf))].flatMap(place => {
    const same = whole.filter(each => placeOf(each) === place)
    if (place === '') return same
    const fields = formatNameList(same.map(each => each.slice(0, -place.length)))
    return `the ${same.length === 1 ? 'field' : 'fields'} ${fields} of the stored ${place.slice(' in '.length)}`
  })
  return [...names, ...(items.at(-1)?.endsWith('…') === true ? ['and more'] : [])].join(', ')
}

/** Returns one sentence for each kind of data that the upgrade itself deletes. */
export function describeUpgradeLosses({ loses, drops }: Pick<ClassUpgrade, 'loses' | 'drops'>): string[] {
  const { inUpgrade } = splitDeclaredLosses(loses)
  return [
    ...(inUpgrade === undefined ? [] : [`The upgrade deletes ${inUpgrade}, and a rollback may not restore it.`]),
    ...(drops === undefined ? [] : [`The upgrade deletes data in ${drops.join(', ')}: peers accept any loss there.`])
  ]
}

type RollbackFields = Pick<ClassUpgrade, 'back' | 'loses' | 'adds' | 'compatible' | 'program'>

const setAsideText = 'Each peer sets the lost data aside for its operator.'

/** Says what a rollback of the upgrade loses, in whole sentences. Returns undefined if it loses nothing, or if there is no rollback. */
export function describeRollbackLoss(upgrade: RollbackFields, names: VersionNames): string | undefined {
  switch (upgrade.back) {
    case 'exact':
      return describeExactRollbackLoss(upgrade, names)
    case 'transform':
      return describeReverseTransformLoss(upgrade, names)
    case 'copy':
      return describeSnapshotLoss(upgrade)
    case 'none':
      return undefined
  }
}

/** Whether the old version can lack acknowledged writes after a rollback. An extension's rollback keeps the whole state. */
export function mayRollbackLoseWrites({ back, loses, compatible, adds }: RollbackFields): boolean {
  const { inRollback, maybeInRollback } = splitDeclaredLosses(loses)
  if (back === 'transform') return (inRollback ?? maybeInRollback) !== undefined
  return back === 'exact' ? !compatible && adds === undefined : back === 'copy'
}

function describeExactRollbackLoss(upgrade: RollbackFields, names: VersionNames): string | undefined {
  const { isReplicated, convertsState } = serviceTraitsOf(upgrade)
  if (isReplicated) return `A rollback runs ${names.old} on the current files, and no peer tests that it can read them.`
  if (convertsState)
    return `A rollback may lose the writes since the upgrade, at a peer where ${names.old} cannot read the new files. ${setAsideText}`
  if (upgrade.compatible) return undefined
  if (upgrade.adds === undefined) return `A rollback loses any data that only ${names.new} can store. ${setAsideText}`
  const addsOnlyMethods = upgrade.adds.split(', ').every(each => each.startsWith('the method '))
  return addsOnlyMethods
    ? undefined
    : `After a rollback, ${names.old} may refuse or overwrite stored values that only ${names.new} knows.`
}

function describeReverseTransformLoss({ loses }: RollbackFields, names: VersionNames): string | undefined {
  const { inRollback, maybeInRollback } = splitDeclaredLosses(loses)
  const clauses = [
    ...(inRollback === undefined ? [] : [`loses ${inRollback}`]),
    ...(maybeInRollback === undefined
      ? []
      : [`may lose details of the stored ${maybeInRollback} that ${names.old} cannot store`])
  ]
  return clauses.length === 0 ? undefined : `A rollback ${clauses.join(', and ')}. ${setAsideText}`
}

function describeSnapshotLoss({ program }: RollbackFields): string {
  if (program?.overlap === true && findOverlapBlocker(program) === undefined)
    return `A rollback loses the writes since the upgrade to an own database or an image, but keeps those to shared databases. ${setAsideText}`
  const coverage = program?.volumes === undefined ? '' : ` The snapshot ${describeSnapshotCoverage(program)}.`
  return `A rollback restores the data from before the upgrade, and loses all newer writes. ${setAsideText}${coverage}`
}

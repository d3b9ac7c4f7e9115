// Finds the differences that no change explains, and writes a stub of the missing change for each.

import type { Convert } from '../change.js'
import type { Direction } from './converters.js'
import {
  findInUnion,
  findObjects,
  Linker,
  listLinks,
  type Link,
  type Note,
  type Pair,
  type TypeChange
} from './link.js'
import { isNullish, listOptions, shapeWords, sharesFields } from './shapes/shape.js'
import { hasFields, sampleValue, type Fields } from './values.js'

/** A difference between two contracts that needs the author's code. */
export interface Difference {
  /** Where it is. `open(0).title` is a field of the first argument, and `get().title` one of the result. */
  readonly path: string
  /** Completes a sentence that begins with the path. */
  readonly what: string
  /** The code that would explain it, with `…` for the parts that only the author knows. */
  readonly stub: string
  /** True if a validator cannot be inspected or only its code differs, so that there may be no difference. */
  readonly isUncertain: boolean
}

/** How two contracts differ. Additions need no code. */
export interface Comparison {
  /** Phrases such as `the method has`. */
  readonly additions: string[]
  readonly differences: Difference[]
}

/** The arguments or the result of a method, or a stored type. Only arguments may become wider, because a peer can refuse them. */
export interface Root {
  readonly link: Link
  readonly name: string
  readonly role: 'arguments' | 'result' | 'stored'
}

interface Finding {
  readonly note: Note
  readonly path: string
  readonly owner: Owner
}

/** The type whose change could explain a finding: the nearest object around it, or else the root. */
interface Owner {
  readonly link: Link
  readonly path: string
  readonly field?: Partial<Pair<string>> | undefined
}

/** Lists the additions and the unexplained differences below some roots. */
export function compareRoots(roots: readonly Root[], changes: readonly TypeChange[]): Comparison {
  const invisible = changes.filter(each => listLinks(new Linker().link(each.old, each.new)).every(fitsAsItIs))
  const additions = new Map<Note, string>()
  const unexplained: Finding[] = []
  for (const root of roots)
    for (const finding of collectFindings(root, invisible)) {
      const { note, path } = finding
      if (note.kind !== 'added' && (note.kind !== 'wider' || root.role !== 'arguments')) unexplained.push(finding)
      else if (!additions.has(note)) additions.set(note, `${additionWords(note)} ${path}`)
    }
  const differences = unexplained.map(({ note, path, owner }) => ({
    path,
    what: note.what,
    stub: writeStub(unexplained.filter(each => each.owner.link === owner.link)),
    isUncertain: note.kind === 'opaque' || note.isInCode === true
  }))
  return { additions: [...additions.values()], differences }
}

/** Thrown if an upgrade lacks changes. Unlike other messages, its message has several lines, which the build prints as they are. */
export class UnexplainedDifferences extends TypeError {
  /** The build recognises the class by this field, because each bundle contains its own copy of the class. */
  readonly instar = 'differences'

  constructor(differences: readonly Difference[]) {
    super(['no change explains these differences:', ...differenceLines(differences)].join('\n'))
  }
}

/** Formats differences for an error message. Those with the same stub stand together. */
export function differenceLines(differences: readonly Difference[]): string[] {
  return [...Map.groupBy(differences, each => each.stub)].flatMap(([stub, alike]) => [
    '',
    ...[...Map.groupBy(alike, ({ path, what }) => `${path.split('.').at(-1)} ${what}`).values()].map(
      ([first, ...others]) =>
        `  ${first?.path} ${first?.what}${others.length === 0 ? '' : ` (also ${others.map(each => each.path).join(', ')})`}`
    ),
    ...stub.split('\n').map(line => `    ${line}`)
  ])
}

function fitsAsItIs({ notes }: Link): boolean {
  return notes.length === 0
}

function additionWords({ kind, field }: Note): string {
  if (kind === 'wider') return 'more values of'
  return field === undefined ? 'the argument' : 'the field'
}

/** @param invisible the changes whose two types have the same shape, such as dollars and cents */
function collectFindings({ link: root, name, role }: Root, invisible: readonly TypeChange[]): Finding[] {
  const findings: Finding[] = []
  const visited = { open: new Set<Link>(), covered: new Set<Link>() }
  const toPath = (steps: string): string => {
    if (role === 'arguments') return name + (steps.replace(/^\[(\d*)\]/, '($1)') || '(…)')
    return role === 'result' ? `${name}()${steps}` : `stored.${name}${steps}`
  }

  /** @param isCovered whether an `up` around the link may convert some values. It cannot mend a mismatch without returning the field */
  function visit(link: Link, steps: string, outer: Owner, isCovered: boolean): void {
    if (isCovered && listOptions(link.old).filter(each => each.kind !== 'literal').length > 1) return
    const isComputed = probeConverters(link)
    const ownerFor = (field: Owner['field']): Owner => (field ? { link, path: toPath(steps), field } : outer)
    const covers = isCovered || link.change?.up !== undefined
    for (const note of [...link.notes, ...noteHalfChanges(link, invisible)])
      if (!isComputed(note.field) && (!covers || note.kind === 'mismatch' || note.kind === 'added'))
        findings.push({ note, path: toPath(steps + (note.step ?? '')), owner: ownerFor(note.field) })
    const seen = isCovered ? visited.covered : visited.open
    if (seen.has(link)) return
    seen.add(link)
    for (const { link: nested, step, field } of link.parts)
      if (!isComputed(field) && !isNullish(nested.old)) visit(nested, steps + step, ownerFor(field), covers)
  }
  visit(root, '', { link: root, path: toPath('') }, false)
  return findings
}

/** A copy of the new type would leave such values unconverted, and no validator would notice. */
function noteHalfChanges(link: Link, invisible: readonly TypeChange[]): Note[] {
  if (link.change !== undefined || link.parts.some(each => each.role === 'option' && each.link.change)) return []
  const base = invisible.find(each => sharesFields(link.old, each.old) && sharesFields(link.new, each.new))
  if (base !== undefined && link.old !== link.new)
    return [{ kind: 'mismatch', what: `is built from the types of ${base.name}, and needs a change of its own` }]
  return invisible.flatMap(change =>
    (['old', 'new'] as const)
      .filter(side => !findInUnion(link.old, change[side]) !== !findInUnion(link.new, change[side]))
      .map(side => ({ kind: 'mismatch' as const, what: `has the ${side} type of ${change.name} in only one version` }))
  )
}

/**
 * Returns a function that says whether the `up` or `down` of a link computes a field. It calls both with a sample, and sees which fields
 * they return. A converter that throws is trusted, because the sample may be invalid.
 */
function probeConverters(link: Link): (field: Partial<Pair<string>> | undefined) => boolean {
  const { change } = link
  if (change?.up === undefined || findObjects(link) === undefined) return () => false
  const convert: Convert = { up: (_from, to) => ({ to }), down: (_from, to) => ({ to }) }
  const probe = (direction: Direction, side: 'old' | 'new'): ((key: string) => boolean) => {
    try {
      const sample = sampleValue(link[side]) as Fields
      const result = change[direction]?.({ ...sample }, convert)
      if (result instanceof Promise) result.catch(() => undefined)
      return key => hasFields(result) && key in result && !(key in sample && result[key] === sample[key])
    } catch {
      return () => true
    }
  }
  const [isSetByUp, isSetByDown] = [probe('up', 'old'), probe('down', 'new')]
  return field =>
    (field?.new !== undefined && isSetByUp(field.new)) || (field?.old !== undefined && isSetByDown(field.old))
}

/** Writes the change that would explain all findings of one type. */
function writeStub(findings: readonly Finding[]): string {
  const { link, path, field } = (findings[0] as Finding).owner
  if (findings.every(each => each.note.kind === 'opaque'))
    return 'Use one validator object in both contracts, or write change(Old, New, { up: value => …, down: value => … })'
  const start = `// ${link.change === undefined ? `Old and New are the validators of ${path}` : `Add this to ${link.change.name}`}\nchange(Old, New, `
  if (field === undefined) return `${start}{ up: value => …, down: value => … })`
  const keys = (side: 'old' | 'new') => [...new Set(findings.flatMap(each => each.owner.field?.[side] ?? []))]
  const [olds, news] = [keys('old'), keys('new')]
  const values = (names: string[]): string => `{ ${names.map(each => `${each}: …`).join(', ')} }`
  const renamed = findings.every(each => each.note.field) ? findRenamed(link, olds, news) : undefined
  if (renamed !== undefined) return `${start}{ renamed: { ${olds.join()}: '${renamed}' } })`
  if (olds.length === 0) return `${start}{ added: ${values(news)} })`
  if (news.length === 0) return `${start}{ removed: ${values(olds)} })`
  const converter = (from: string[], to: string[]): string => `({ ${from.join(', ')} }) => (${values(to)})`
  return `${start}{\n  up: ${converter(olds, news)},\n  down: ${converter(news, olds)}\n})`
}

/** Returns the new field that probably replaces the only unexplained old one. That field can be optional. */
function findRenamed(link: Link, [old = '', ...otherOlds]: string[], required: string[]): string | undefined {
  const [next = '', ...others] = required.length > 0 ? required : link.notes.flatMap(each => each.field?.new ?? [])
  const objects = findObjects(link)
  const [before, after] = [objects?.old.fields[old], objects?.new.fields[next]]
  if (before === undefined || after === undefined || old === next) return undefined
  return otherOlds.length + others.length === 0 && shapeWords(before) === shapeWords(after) ? next : undefined
}

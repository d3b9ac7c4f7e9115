// What the author of the storm writes, and what a build makes of it. Each step or transform has the id of the release that added it.
import { sha256Hex, type Program } from '@instar/core'
import type { BuiltClass, BuiltProgram } from '@instar/planner'

/** A file in a program's folder of steps. Its name starts with its id. */
export interface StepFile {
  readonly id: number
  readonly name: string
  readonly text: string
}

/** The author's files and command, and what the author knows about that code. */
export interface Sources {
  /** Names the contract of a class. */
  readonly format: number
  readonly run: readonly string[]
  readonly folder: readonly StepFile[]
  /** The steps or transforms that the code expects. */
  readonly needs: readonly number[]
  /** The further ones that the author has accepted. */
  readonly reads: readonly number[]
}

/**
 * What the author can do to earlier steps. `delete` removes old files whose steps the code still needs. `drop` gives up the steps of a bad
 * release. `again` goes on from reverted sources.
 */
export const edits = ['mend', 'rename', 'delete', 'drop', 'again'] as const

export const className = 'Counter1'

/** Merges branches. The last one wins a conflict. */
export function merged(branches: readonly Sources[]): Sources {
  const folder = new Map(branches.flatMap(each => each.folder).map(file => [file.id, file]))
  return {
    ...branches.at(-1)!,
    folder: [...folder.values()],
    needs: [...new Set(branches.flatMap(each => each.needs))]
  }
}

/** Edits the steps for the release `id`. @param settled the steps of the releases that it does not supersede */
export function edited(
  sources: Sources,
  edit: (typeof edits)[number] | undefined,
  id: number,
  settled: readonly number[]
): Sources {
  const { folder, needs } = sources
  const last = folder.at(-1)
  if (last === undefined) return sources
  const unsettled = folder.filter(each => !settled.includes(each.id))
  if (edit === 'mend') return { ...sources, folder: folder.with(-1, { ...last, text: `mended in ${id}` }) }
  if (edit === 'rename') return { ...sources, folder: folder.with(-1, { ...last, name: `${last.id}-renamed-${id}` }) }
  if (edit === 'delete') return { ...sources, folder: unsettled }
  if (edit !== 'drop') return sources
  const kept = needs.filter(each => !unsettled.some(file => file.id === each))
  return { ...sources, needs: kept, folder: folder.filter(each => kept.includes(each.id)) }
}

export function programOf(program: Program, folder: readonly StepFile[]): BuiltProgram {
  const steps = Object.fromEntries(folder.map(({ name, text }) => [name, sha256Hex(text).slice(0, 8)]))
  return { program: { ...(folder.length > 0 && { migrations: 'steps' }), ...program }, steps, bundles: [], hints: [] }
}

export function contractOf(format: number): BuiltClass['facts']['contract'] {
  return { name: className, methods: [{ name: `get${format}`, kind: 'query' }] }
}

export function classOf(bundle: string, format: number): BuiltClass {
  const facts = { kind: 'class', newClass: className, contract: contractOf(format), state: 'managed' } as const
  return {
    built: { bundle, entry: `${bundle.slice(0, 8)}.js` } as BuiltClass['built'],
    facts: { ...facts, transform: 'none', compatible: false },
    source: 'the module',
    hints: []
  }
}

// The source code of the storm's simulated author, and the results of building it. Each step or transform has the id of the release that added it.
import { sha256Hex, type Program } from '@instar/formats'
import type { BuiltClass, BuiltProgram } from '@instar/planner'
import { defineContract, query } from '@instar/simulator-runtime'
import { serialiseContractTypes } from '@instar/simulator-runtime/derive'
import { fingerprintContract } from '@instar/simulator-runtime/web'
import * as z from 'zod'

/** A file in a program's folder of steps. Its name starts with its id. */
export interface StepFile {
  readonly id: number
  readonly name: string
  readonly text: string
}

/** The author's files and run command, with the steps or transforms that this code expects and tolerates. */
export interface AuthorSources {
  /** Identifies the contract of a class. */
  readonly format: number
  /** The ids of the releases that have added a method to that contract. */
  readonly added?: readonly number[] | undefined
  readonly run: readonly string[]
  readonly folder: readonly StepFile[]
  /** The steps or transforms that the code expects. */
  readonly needs: readonly number[]
  /** Further steps or transforms whose resulting data the author has declared readable. */
  readonly reads: readonly number[]
}

/**
 * How the author can edit earlier steps. `delete` removes old files whose steps the code still needs. `drop` abandons the steps of a bad
 * release. `again` continues from the sources of reverted releases.
 */
export const stepEdits = ['mend', 'rename', 'delete', 'drop', 'again'] as const

/** How the author releases the module of the last conversion again: in the same file, as a renamed copy, or with a corrected `up`. */
export const repeatedModules = ['same', 'copy', 'up'] as const

export const className = 'Counter1'

/** Merges the sources of several branches. In a conflict, the last branch wins. */
export function mergeBranches(branches: readonly AuthorSources[]): AuthorSources {
  const folder = new Map(branches.flatMap(each => each.folder).map(file => [file.id, file]))
  return {
    ...branches.at(-1)!,
    folder: [...folder.values()],
    needs: [...new Set(branches.flatMap(each => each.needs))]
  }
}

/** Edits the steps for the release `id`. @param settled the steps of the releases that this release does not supersede */
export function applyStepEdit(
  sources: AuthorSources,
  edit: (typeof stepEdits)[number] | undefined,
  id: number,
  settled: readonly number[]
): AuthorSources {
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

export function toBuiltProgram(program: Program, folder: readonly StepFile[]): BuiltProgram {
  const steps = Object.fromEntries(folder.map(({ name, text }) => [name, sha256Hex(text).slice(0, 8)]))
  return { program: { ...(folder.length > 0 && { migrations: 'steps' }), ...program }, steps, bundles: [], hints: [] }
}

const method = query(z.tuple([]), z.int())

export function buildContract(format: number, added: readonly number[] = []): BuiltClass['facts']['contract'] {
  const names = [`get${format}`, ...added.map(id => `has${id}`)]
  const methods = Object.fromEntries(names.map(name => [name, method]))
  const contract = defineContract(className, methods)
  const types = { ...serialiseContractTypes(contract), fingerprint: fingerprintContract(contract) }
  return { name: className, methods: names.map(name => ({ name, kind: 'query' })), types }
}

export function toBuiltClass(bundle: string, format: number, added?: readonly number[]): BuiltClass {
  const facts = {
    kind: 'class',
    newClass: className,
    contract: buildContract(format, added),
    state: 'managed'
  } as const
  return {
    built: { bundle, entry: `${bundle.slice(0, 8)}.js` } as BuiltClass['built'],
    facts: { ...facts, transform: 'none', compatible: false },
    source: 'the module',
    hints: []
  }
}

/** The parts of the sources that make up the contract of a class. */
export type ContractIdentity = Pick<AuthorSources, 'format' | 'added'>

/** Whether a contract has all methods of another one. */
export function hasAllMethods({ format, added = [] }: ContractIdentity, other: ContractIdentity): boolean {
  return format === other.format && (other.added ?? []).every(id => added.includes(id))
}

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import type { BuiltBundle, ModuleFacts } from '@instar/bundler'
import { InstarError, messageOf } from '@instar/core'
import { describeAttempts } from '@instar/simulator-runtime/confinement'
import { buildProgram, type BuiltProgram } from './build-program.js'

export interface BuiltClass {
  readonly built: BuiltBundle
  readonly facts: ModuleFacts
  readonly builtProgram?: BuiltProgram | undefined
  readonly source: string
  readonly hints: readonly string[]
}

/**
 * Builds a bundle from an author's module. The returned metadata is read from the bundle, not the source, because peers run the bundle.
 *
 * @throws InstarError `BundleBuildFailed`, `BundleLoadFailed`
 */
export async function buildClass(entry: string): Promise<BuiltClass> {
  const { buildBundle } = await import('@instar/bundler')
  return inspectClass(await buildBundle({ entry }), entry)
}

/** Returns only the class to which a module leads, so that the module can serve as a patch. */
export function withoutUpgrade(module: BuiltClass): BuiltClass {
  const { newClass, contract, state } = module.facts
  const facts = { kind: 'class', newClass, contract, state, transform: 'none', compatible: false } as const
  if (module.builtProgram === undefined) return { ...module, facts }
  const { migrate: _migrate, reverse: _reverse, ...program } = module.builtProgram.program
  return { ...module, facts, builtProgram: { ...module.builtProgram, program } }
}

/** Loads a bundle in a sandbox, and reads what it defines. @param entry the path of the bundle's source */
export async function inspectClass(built: BuiltBundle, entry: string): Promise<BuiltClass> {
  const { inspectModule, writeBundle } = await import('@instar/bundler')
  const folder = await mkdtemp(join(tmpdir(), 'instar-build-'))
  const path = join(folder, 'files', built.entry)
  try {
    await writeBundle(folder, built)
    const facts = await inspectModule(path)
    const { attempts = [] } = facts
    const hints = attempts.length === 0 ? [] : [`When ${entry} was loaded, ${describeAttempts(attempts)}.`]
    const builtProgram = facts.program && (await buildProgram(facts.program, resolve(entry)))
    return { built, facts, builtProgram, source: entry, hints: [...hints, ...(builtProgram?.hints ?? [])] }
  } catch (cause) {
    if (!(cause instanceof InstarError)) throw cause
    // Name the author's source file in the error message, instead of the temporary bundle.
    throw new InstarError(cause.code, messageOf(cause).replaceAll(path, entry), { cause })
  } finally {
    await rm(folder, { recursive: true })
  }
}

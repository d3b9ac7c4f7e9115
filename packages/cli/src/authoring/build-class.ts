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
  const { buildBundle, inspectModule, writeBundle } = await import('@instar/bundler')
  const built = await buildBundle({ entry })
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

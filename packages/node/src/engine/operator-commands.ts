import { findOperatorCommandBlocker, findRetirementBlocker, type OperatorCommandKind } from '@instar/core'
import { InstarError, omitUndefined } from '@instar/formats'
import type { Engine } from './engine.js'

/**
 * Passes an operator's command to the core, and waits until it is stored.
 *
 * @throws InstarError UnknownVersion; BadInput if the command cannot have its effect
 */
export async function submitOperatorCommand(
  engine: Engine,
  word: OperatorCommandKind,
  version: number | undefined
): Promise<void> {
  if (version !== undefined) assertVersionKnown(engine, version)
  const blocker = findOperatorCommandBlocker(engine.state, word, version)
  if (blocker !== undefined) throw new InstarError('BadInput', blocker)
  engine.input({ fact: 'operator', word, ...omitUndefined({ version }) })
  await engine.waitUntilPersisted()
}

/**
 * Stops serving a version and all older ones permanently, and waits until this decision is on disk.
 * @throws InstarError BadInput if the peer needs the version
 */
export async function retireVersion(engine: Engine, version: number, isDryRun: boolean): Promise<void> {
  const blocker = findRetirementBlocker(engine.state, version)
  if (blocker !== undefined) throw new InstarError('BadInput', blocker)
  if (isDryRun) return
  engine.input({ fact: 'retire', version })
  await engine.waitUntilPersisted()
}

/** Checks that the version is in this peer's version log. @throws InstarError `UnknownVersion` */
export function assertVersionKnown({ state: { log } }: Engine, version: number): void {
  if (version > log.length)
    throw new InstarError('UnknownVersion', `Version ${version} is not known here; the newest is ${log.length}.`)
}

import type { ClassUpgrade } from './descriptor.js'

/**
 * A feature of Instar 0.2.0 that this release no longer supports. Descriptors that use the feature can still be parsed, because they may be
 * part of a network's version history.
 */
export interface RemovedFeature {
  readonly what: string
  /** What the authors can do instead, as a clause for an error message. */
  readonly instead: string
}

type Code = Pick<ClassUpgrade, 'state' | 'program'>

/**
 * Checks whether running this class, upgrading to it, or rolling back from it needs a feature that Instar no longer supports. Returns that
 * feature, or undefined if there is none.
 * @param before the class that the upgrade replaces. If it is omitted, only the new class is checked.
 */
export function findRemovedFeature(
  upgrade: Code & Pick<ClassUpgrade, 'transform' | 'back' | 'migrations'>,
  before?: Code
): RemovedFeature | undefined {
  const { program, transform, back } = upgrade
  const hasOwnFiles = (code: Code): boolean => code.state === 'directory' && code.program === undefined
  if (hasOwnFiles(upgrade) || (before !== undefined && hasOwnFiles(before))) return ownFiles
  if (before === undefined) return undefined
  if (before.state !== upgrade.state) return otherKind
  if (program === undefined) return undefined
  const hasFunction =
    (transform !== 'none' && !program.migrate && !upgrade.migrations) || (back === 'transform' && !program.reverse)
  return hasFunction ? transformFunction : undefined
}

const ownFiles = {
  what: 'a class with files of its own',
  instead: 'use Instar 0.2.0 to upgrade that class to a program, or to a class that keeps its state in ctx.state'
}
const otherKind = {
  what: 'an upgrade between a class and a program',
  instead: 'release the new code under a new class name, and let new peers join with it'
}
const transformFunction = {
  what: "a transform function for a program's files",
  instead: 'convert the files with a command, as in migrate([…])'
}

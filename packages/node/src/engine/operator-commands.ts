import { defined, InstarError, obstacleToOrder, obstacleToRetirement, type OperatorOrder } from '@instar/core'
import type { Engine } from './engine.js'

/**
 * Passes an operator's command to the core, and waits until it is stored.
 *
 * @throws InstarError UnknownVersion; BadInput if the command cannot have its effect
 */
export async function operate(engine: Engine, word: OperatorOrder, version: number | undefined): Promise<void> {
  if (version !== undefined) assertKnown(engine, version)
  const obstacle = obstacleToOrder(engine.state, word, version)
  if (obstacle !== undefined) throw new InstarError('BadInput', obstacle)
  engine.input({ fact: 'operator', word, ...defined({ version }) })
  await engine.kept()
}

/** Retires a version and all older ones, and waits until that is stored. @throws InstarError BadInput if the peer needs the version */
export async function retireVersion(engine: Engine, version: number, isDryRun: boolean): Promise<void> {
  const obstacle = obstacleToRetirement(engine.state, version)
  if (obstacle !== undefined) throw new InstarError('BadInput', obstacle)
  if (isDryRun) return
  engine.input({ fact: 'retire', version })
  await engine.kept()
}

/** Checks that the version is in this peer's version log. @throws InstarError `UnknownVersion` */
export function assertKnown({ state: { log } }: Engine, version: number): void {
  if (version > log.length)
    throw new InstarError('UnknownVersion', `Version ${version} is not known here; the newest is ${log.length}.`)
}

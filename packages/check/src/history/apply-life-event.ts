import { InstarError, messageOf } from '@instar/core'
import type { TestObject } from '@instar/simulator-runtime/testing'
import { flawed } from '../flaw.js'
import type { Reference } from '../reference/reference.js'
import { isLossless, reverseOf, revisionOf, type Lineage } from '../versions.js'
import type { Life, LifeEvent } from './steps.js'

/** Predictions of the correct answers: for the current state, and for the state before the last upgrade. */
export interface References {
  now: Reference | undefined
  before: Reference | undefined
}

interface TakeEventInit {
  readonly lineage: Lineage
  readonly life: Life
  readonly object: TestObject
  readonly references: References
  readonly forget: () => void
  readonly reload: () => Promise<void>
}

/** Applies an event to the tested object, and to the predictions of its answers. @throws Flawed if the object fails */
export function applyLifeEvent(step: LifeEvent, init: TakeEventInit): Promise<void> {
  return explained(() => apply(step, init))
}

async function apply(step: LifeEvent, init: TakeEventInit): Promise<void> {
  const { lineage, life, object, references } = init
  const { high, low, current } = life
  if (step.event === 'upgrade') references.before = references.now?.copy()
  life.take(step)

  const drop = (version: number): void => {
    const revision = revisionOf(lineage, version)
    const isServed = lineage.revisions.some((each, i) => each === revision && life.serves(i + 1))
    if (!isServed) references.now?.drop(revision)
  }
  /** Starts predicting answers for the versions that the object has just begun to serve. */
  const introduceAbove = async (below: number): Promise<void> => {
    for (let version = below + 1; version <= life.high; version++) {
      await references.now?.introduce(revisionOf(lineage, version))
    }
  }

  switch (step.event) {
    case 'introduce':
      await object.introduce(life.high)
      return introduceAbove(high)
    case 'withdraw':
      await object.withdraw(high)
      drop(high)
      return
    case 'upgrade':
      // First stop serving the old versions that the object could no longer serve after the upgrade.
      if (life.low > low) await object.retire(life.low - 1)
      await object.upgrade(life.current)
      if (step.by > 1) await object.commit()
      await introduceAbove(high)
      for (let version = low; version < life.low; version++) drop(version)
      return
    case 'rollBack':
      if (reverseOf(lineage.versions[current - 1]) !== undefined) {
        await object.rollBack(life.current, 'transform')
        // The reverse transform keeps the old version's data, so drop only the predictions for the newer versions.
        for (let version = life.high + 1; version <= high; version++) drop(version)
        return
      }
      await object.rollBack(life.current)
      // The rollback restores a copy of the old state, so the changes made during the trial are lost (§8, `back: copy`).
      if (!lineage.versions.slice(life.current, current).every(isLossless)) {
        references.now = references.before
        init.forget()
      }
      return introduceAbove(life.current)
    case 'commit':
      await object.commit()
      return
    case 'retire':
      await object.retire(low)
      drop(low)
      return
    case 'restart':
    case 'crash':
      await init.reload()
      await object[step.event]()
  }
}

/** Reports an error of the object as a mistake in the checked code. */
export async function explained<T>(run: () => Promise<T>): Promise<T> {
  try {
    return await run()
  } catch (error) {
    if (!(error instanceof InstarError)) throw error
    const kind = error.code.startsWith('Transform') ? 'transform' : 'load'
    throw flawed(kind, messageOf(error))
  }
}

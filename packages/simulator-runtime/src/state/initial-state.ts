import { errorCodeOf, InstarError, messageOf } from '@instar/core'
import type { BinaryLevelDatabase } from '@instar/disk/level'
import type { Initialize } from '../definition/define-class.js'
import { WriteLayer, type ByteKey } from './write-layer.js'
import { CommandStateAccess } from './request-access.js'
import { StateStore } from './store.js'
import { PrefixedStateView } from './view.js'

/**
 * Runs the `initialize` function of a class, and returns its writes without storing them. The caller must store them. The returned keys
 * already include the state's prefix.
 */
export async function buildInitialState(
  db: BinaryLevelDatabase,
  initialize: Initialize | undefined,
  prefix: ByteKey
): Promise<WriteLayer> {
  if (initialize === undefined) return new WriteLayer()
  const access = new CommandStateAccess(new StateStore(db, { sync: true, onBroken: () => undefined }))
  try {
    await initialize(new PrefixedStateView(access, prefix))
  } catch (error) {
    if (isDatabaseError(error)) throw error
    // Report this as a failure of the author's code, not as a damaged state, because restoring a backup would not help.
    const what = `The code that writes the initial state (\`initialize\`) failed: ${messageOf(error)}.`
    throw new InstarError('HostFailed', what, { cause: error })
  }
  access.revoke(() => new TypeError('the initial state has already been written'))
  return access.layer
}

function isDatabaseError(error: unknown): boolean {
  return error instanceof InstarError || /^(LEVEL_|E[A-Z]+$)/.test(errorCodeOf(error))
}

import { errorCodeOf, InstarError, messageOf } from '@instar/core'
import type { Database } from '@instar/disk/level'
import type { Initialize } from '../definition/define-class.js'
import { Layer, type ByteKey } from './layer.js'
import { CommandAccess } from './request-access.js'
import { Store } from './store.js'
import { View } from './view.js'

/**
 * Runs the function `initialize` of a class and returns what it writes. The caller must store the result. Its keys are complete database
 * keys.
 */
export async function initialState(db: Database, initialize: Initialize | undefined, prefix: ByteKey): Promise<Layer> {
  if (initialize === undefined) return new Layer()
  const access = new CommandAccess(new Store(db, { sync: true, onBroken: () => undefined }))
  try {
    await initialize(new View(access, prefix))
  } catch (error) {
    if (isOfDatabase(error)) throw error
    // Report this as a failure of the author's code, not as a damaged state, because restoring a backup would not help.
    const what = `The code that writes the initial state (\`initialize\`) failed: ${messageOf(error)}.`
    throw new InstarError('HostFailed', what, { cause: error })
  }
  access.revoke(() => new TypeError('the initial state has already been written'))
  return access.layer
}

function isOfDatabase(error: unknown): boolean {
  return error instanceof InstarError || /^(LEVEL_|E[A-Z]+$)/.test(errorCodeOf(error))
}

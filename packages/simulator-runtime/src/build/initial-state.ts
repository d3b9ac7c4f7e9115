import { errorCodeOf, InstarError, messageOf } from '@instar/formats'
import type { StateDatabase } from '../state/database.js'
import type { Initialize } from '../definition/define-class.js'
import { WriteLayer, type ByteKey } from '../state/write-layer.js'
import { CommandStateAccess } from '../state/request-access.js'
import { StateStore } from '../state/store.js'
import { mountCollections } from '../collections/catalog.js'
import type { CollectionTypes } from '../collections/collection-type.js'
import { createCollectionViews, createUntypedStateView } from '../collections/collection-view.js'

/**
 * Runs the `initialize` function of a class, and returns its writes without storing them. The caller must store them. The returned keys
 * already include the state's prefix.
 */
export async function buildInitialState(
  db: StateDatabase,
  { initialize, collections }: { readonly initialize?: Initialize | undefined; readonly collections: CollectionTypes },
  prefix: ByteKey
): Promise<WriteLayer> {
  if (initialize === undefined) return new WriteLayer()
  const access = new CommandStateAccess(new StateStore(db, { sync: true, onBroken: () => undefined }))
  try {
    const mounted = mountCollections(collections, prefix)
    await initialize(createUntypedStateView(access, prefix, mounted), createCollectionViews(access, mounted))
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

import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createTemporaryFolder } from '@instar/disk'
import type { BuiltBundle } from '../build-bundle.js'
import { writeBundle } from '../bundle-files.js'
import { extractAuthorCode } from '../source-map.js'
import { askChild } from './ask-child.js'
import type { StoredDataReply } from './draft-child.js'

/** Random arguments can make a correct command run for ever, and that must not delay a release for long. */
const timeoutMs = 10_000

/**
 * Makes the same sample calls to the classes of two bundles, and lists the fields that only the old class stores, such as
 * `tasks.title as a string`. The list is empty if the calls cannot run, and lacks data that they do not reach.
 */
export async function listAbandonedStoredFields(old: BuiltBundle, next: BuiltBundle): Promise<readonly string[]> {
  const folder = createTemporaryFolder('instar-stored-')
  try {
    const write = async (name: string, bundle: BuiltBundle): Promise<string> => {
      await writeBundle(join(folder, name), bundle)
      return join(folder, name, 'files', bundle.entry)
    }
    const request = {
      bundles: [await write('old', old), await write('new', next)] as const,
      oldText: extractAuthorCode(new TextDecoder().decode(old.files.get(old.entry)))
    }
    const reply = await askChild<StoredDataReply>(request, folder, timeoutMs)
    return 'flaw' in reply ? [] : reply.abandoned
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createTemporaryFolder } from '@instar/disk'
import type { BuiltBundle } from '../build-bundle.js'
import { writeBundle } from '../bundle-files.js'
import { askChild } from '../draft/ask-child.js'
import type { ValidatorReply, ValidatorRequest } from './compare-child.js'

/** The comparison usually takes less than a second. A rule in code can hang, and that must not delay a release for long. */
const timeoutMs = 20_000

/** The bundles whose validators {@link compareBundleValidators} compares. */
export interface ComparedBundles extends Pick<ValidatorRequest, 'isUpgrade'> {
  /** Absent if only the two contracts of a derived upgrade are compared. */
  readonly published: BuiltBundle | undefined
  readonly next: BuiltBundle
}

/** The differences between the validators of two bundles, or the reason why they could not be compared. */
export type ValidatorComparison = ValidatorReply | { readonly flaw: string }

/** Gives the same values to the validators of a published and a new bundle, in a confined process. */
export async function compareBundleValidators({
  published,
  next,
  isUpgrade
}: ComparedBundles): Promise<ValidatorComparison> {
  const folder = createTemporaryFolder('instar-validators-')
  try {
    const write = async (name: string, bundle: BuiltBundle): Promise<string> => {
      await writeBundle(join(folder, name), bundle)
      return join(folder, name, 'files', bundle.entry)
    }
    const request: ValidatorRequest = {
      published: published && (await write('old', published)),
      module: await write('new', next),
      isUpgrade
    }
    return await askChild<ValidatorReply>(request, folder, timeoutMs, 'validators/compare-child.js')
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

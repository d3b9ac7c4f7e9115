import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createTemporaryFolder } from '@instar/disk'
import type { CheckResult } from '@instar/formats'
import { runConfinedCheck } from '@instar/sandbox/confinement'
import type { BuiltBundle } from '../build-bundle.js'
import { writeBundle } from '../bundle-files.js'
import { ownPackage } from '../draft/ask-child.js'
import type { ValidatorReply, ValidatorRequest } from './compare-child.js'

/** The bundles whose validators {@link compareBundleValidators} compares. */
export interface ComparedBundles extends Pick<ValidatorRequest, 'isUpgrade'> {
  /** Absent if only the two contracts of a derived upgrade are compared. */
  readonly published: BuiltBundle | undefined
  readonly next: BuiltBundle
}

/** The result of a comparison. It fails if a value is narrowed, which the author may have declared. */
export type ValidatorComparison = CheckResult<ValidatorReply>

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
    return await runConfinedCheck<ValidatorReply>({
      module: join(ownPackage, 'dist/validators/compare-child.js'),
      package: ownPackage,
      read: [],
      write: folder,
      request,
      isFailure: ({ differences }) => differences.some(each => each.isWidening !== true)
    })
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

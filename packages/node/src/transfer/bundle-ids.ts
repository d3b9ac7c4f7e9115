import { listVersionBundles, parseDescriptor } from '@instar/formats'

/** Returns the ids of the bundles that the descriptors use, from the version `from` on. */
export function collectBundleIds(descriptors: readonly Uint8Array[], from = 1): ReadonlySet<string> {
  return new Set(
    descriptors.flatMap(bytes => {
      const parsed = parseDescriptor(bytes)
      return parsed.verdict === 'accept' && parsed.value.version >= from ? listVersionBundles(parsed.value) : []
    })
  )
}

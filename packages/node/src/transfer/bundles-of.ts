import { parseDescriptor, bundlesOfVersion } from '@instar/core'

/** Maps the id of each bundle in the descriptors to the first version that uses the bundle. */
export function bundlesOf(descriptors: Iterable<Uint8Array>): ReadonlyMap<string, number> {
  const bundles = new Map<string, number>()
  for (const bytes of descriptors) {
    const parsed = parseDescriptor(bytes)
    if (parsed.verdict !== 'accept') continue
    for (const bundle of bundlesOfVersion(parsed.value))
      if (!bundles.has(bundle)) bundles.set(bundle, parsed.value.version)
  }
  return bundles
}

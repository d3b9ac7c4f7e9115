import { expect, it } from 'vitest'
import {
  bundleChunkBytes,
  bundleManifestSchema,
  encodeBundleManifest,
  imageTreePath,
  parseBundleManifest
} from '../../src/bundle/manifest.js'
import { toCanonicalJson } from '../../src/codec/json.js'

const digest = 'a'.repeat(64)
const file = { path: 'b', bytes: 1, sha256: digest, chunks: [digest] }
const values = [undefined, null, true, false, -1, 1, 0.5, 2 ** 40, '1', 'x'.repeat(501), digest, `${digest}\n`, {}]

it.each([...Object.keys(file), 'executable', 'other'])('judges the field %s of a later file like the schema', key => {
  for (const value of [...values, ...values.map(each => [each])]) {
    const text = JSON.stringify({
      format: 2,
      files: [
        { ...file, path: '0' },
        { ...file, [key]: value }
      ]
    })
    const parsed = parseBundleManifest(new TextEncoder().encode(text))
    // A path can match the schema and still be unsafe.
    const expected =
      key === 'path' && value === `${digest}\n` ? undefined : bundleManifestSchema.safeParse(JSON.parse(text)).data
    expect(parsed.verdict === 'accept' ? parsed.value : undefined, text).toEqual(expected)
  }
})

const gibibyte = 1024 ** 3

it.each([
  ['accept', 'an image of 6 GiB', 2, imageTreePath, 6 * gibibyte, 30_256],
  ['reject', 'a larger image', 2, imageTreePath, 6 * gibibyte + 1, 0],
  ['reject', 'an image with more chunks than a request can name', 2, imageTreePath, 6 * gibibyte, 40_000],
  ['accept', 'a folder of 2 GiB with 50,000 files', 2, 'a', 2 * gibibyte, 49_996],
  ['reject', 'a larger folder', 2, 'a', 2 * gibibyte + 1, 0],
  ['reject', 'larger modules, even with a tree', 1, imageTreePath, 2 * gibibyte + 1, 0]
] as const)('gives the verdict %s for %s', (verdict, _, format, path, total, others) => {
  const large = [0, 1, 2, 3].map(i => {
    const bytes = Math.floor((total - others + i) / 4)
    const chunks = Array.from({ length: Math.ceil(bytes / bundleChunkBytes) }, () => digest)
    return { ...file, path: i === 0 ? path : `a${i}`, bytes, chunks }
  })
  const small = Array.from({ length: others }, (__, i) => ({ ...file, path: `b${100_000 + i}` }))
  expect(parseBundleManifest(encodeBundleManifest({ format, files: [...large, ...small] })).verdict).toBe(verdict)
})

it('encodes each field of a manifest as canonical JSON', () => {
  const files = [{ ...file, path: 'ü "\u{1F600}', executable: true as const }, file]
  const manifest = { links: [{ target: 'b', path: 'c' }], format: 2 as const, folders: ['d'], files }
  expect(encodeBundleManifest(manifest)).toEqual(toCanonicalJson(manifest))
})

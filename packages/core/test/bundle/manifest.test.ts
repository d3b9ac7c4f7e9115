import { expect, it } from 'vitest'
import { encodeManifest, manifestSchema, parseManifest } from '../../src/bundle/manifest.js'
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
    const parsed = parseManifest(new TextEncoder().encode(text))
    // A path can match the schema and still be unsafe.
    const expected =
      key === 'path' && value === `${digest}\n` ? undefined : manifestSchema.safeParse(JSON.parse(text)).data
    expect(parsed.verdict === 'accept' ? parsed.value : undefined, text).toEqual(expected)
  }
})

it('encodes each field of a manifest as canonical JSON', () => {
  const files = [{ ...file, path: 'ü "\u{1F600}', executable: true as const }, file]
  const manifest = { links: [{ target: 'b', path: 'c' }], format: 2 as const, folders: ['d'], files }
  expect(encodeManifest(manifest)).toEqual(toCanonicalJson(manifest))
})

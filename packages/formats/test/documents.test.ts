import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { propertyRuns } from '../../../test/property-budget.js'
import {
  bundleChunkBytes,
  computeBundleId,
  descriptorHash,
  encodeAnnouncement,
  encodeBundleManifest,
  encodeDescriptor,
  parseAnnouncement,
  parseBoundedJson,
  parseBundleManifest,
  parseDescriptor,
  sha256Hex,
  toCanonicalJson,
  type Announcement,
  type BundleManifest,
  type Json
} from '../src/index.js'
import { classUpgrade, createVersionLog, descriptor, network, repairDescriptor } from './descriptors.js'

const limits = { bytesMax: 1000, depthMax: 4, itemsMax: 20 }
const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text)
const sha = 'a'.repeat(64)

describe('canonical JSON', () => {
  it('has the same bytes for the same value, whatever the order of its keys', () => {
    const text = (value: Json): string => new TextDecoder().decode(toCanonicalJson(value))
    expect(text({ b: [1, { d: null, c: 'é' }], a: true })).toBe('{"a":true,"b":[1,{"c":"é","d":null}]}')
    expect(text({ a: true, b: [1, { c: 'é', d: null }] })).toBe('{"a":true,"b":[1,{"c":"é","d":null}]}')
  })

  it('refuses numbers that other JSON parsers may read differently', () => {
    for (const number of [0.5, Number.NaN, Number.POSITIVE_INFINITY, 2 ** 53])
      expect(() => toCanonicalJson(number)).toThrow(TypeError)
  })
})

describe('reading JSON from a peer', () => {
  it.each([
    ['TooLarge', `"${'x'.repeat(1000)}"`],
    ['TooDeep', '[[[[[1]]]]]'],
    ['TooManyItems', `[${'1,'.repeat(30)}1]`],
    ['NotJson', '{"a":'],
    ['NotJson', '']
  ])('rejects %s', (code, text) => {
    expect(parseBoundedJson(bytesOf(text), limits)).toMatchObject({ verdict: 'reject', code })
  })

  it('ignores brackets inside strings when it measures depth', () => {
    expect(parseBoundedJson(bytesOf('{"a":"[[[[[\\"[[[[["}'), limits)).toMatchObject({ verdict: 'accept' })
  })

  it('never throws, whatever the bytes', async () => {
    const readers = [
      (bytes: Uint8Array) => parseBoundedJson(bytes, limits),
      parseDescriptor,
      (bytes: Uint8Array) => parseBundleManifest(bytes),
      parseAnnouncement
    ]
    const nearlyJson = fc.json({ maxDepth: 6 }).chain(text =>
      fc.tuple(fc.nat(text.length), fc.nat(255)).map(([at, byte]) => {
        const bytes = bytesOf(text)
        if (at < bytes.length) bytes[at] = byte
        return bytes
      })
    )
    await fc.assert(
      fc.property(fc.oneof(fc.uint8Array({ maxLength: 300 }), nearlyJson), bytes => {
        for (const read of readers) expect(['accept', 'ignore', 'reject']).toContain(read(bytes).verdict)
      }),
      { numRuns: propertyRuns(500) }
    )
  })
})

describe('a descriptor', () => {
  const [genesis, second] = createVersionLog(2).map(entry => entry.descriptor)
  const repaired = repairDescriptor(createVersionLog(2), 1)

  it('is accepted if it supersedes others and has a class upgrade from each version that a peer may run (§4)', () => {
    for (const each of [repaired, repairDescriptor(createVersionLog(4), 3)])
      expect(parseDescriptor(encodeDescriptor(each))).toEqual({ verdict: 'accept', value: each })
  })

  it('is the same after encoding and parsing', () => {
    expect(parseDescriptor(encodeDescriptor(second!))).toEqual({ verdict: 'accept', value: second })
    expect(descriptorHash(second!)).toBe(sha256Hex(encodeDescriptor(second!)))
  })

  it('is refused unless its bytes are canonical', () => {
    const text = new TextDecoder().decode(encodeDescriptor(second!))
    expect(parseDescriptor(bytesOf(` ${text}`))).toMatchObject({ verdict: 'reject', code: 'NotCanonical' })
  })

  it.each([
    ['two upgrades that lead to one class', { classes: [classUpgrade(2), { ...classUpgrade(2), oldClass: 'Other' }] }],
    ['two upgrades from one class', { classes: [classUpgrade(2), { ...classUpgrade(2), newClass: 'Other' }] }],
    ['superseding with a gap', { version: 5, supersedes: [3] }],
    ['a class upgrade from a version that no peer can run', { classes: [{ ...classUpgrade(2), from: 7 }] }],
    ['a redundant start version', { version: 3, classes: [{ ...classUpgrade(3), from: 2 }] }],
    ['no class upgrade from below the superseded version', { version: 3, supersedes: [2], classes: [classUpgrade(3)] }],
    [
      'two class upgrades from one start version',
      { ...repaired, classes: [...repaired.classes, { ...repaired.classes[1]!, newClass: 'Other' }] }
    ],
    [
      'a start version that is too low',
      { ...repaired, version: 4, supersedes: [3], classes: [...repaired.classes, { ...repaired.classes[1]!, from: 1 }] }
    ],
    ['superseding genesis', { version: 2, supersedes: [1] }],
    ['an unknown field', { surprise: 1 }],
    ['a version that is not a number', { version: '2' }],
    ['no classes', { classes: [] }]
  ])('with %s is refused', (_what, over) => {
    const bytes = toCanonicalJson({ ...second, ...over } as unknown as Json)
    expect(parseDescriptor(bytes)).toMatchObject({ verdict: 'reject', code: 'NotADescriptor' })
  })

  it('for the first version has no old classes, and names the network id as its predecessor', () => {
    expect(parseDescriptor(encodeDescriptor(genesis!)).verdict).toBe('accept')
    const other = descriptor([], { previous: sha })
    expect(parseDescriptor(encodeDescriptor(other))).toMatchObject({ verdict: 'reject' })
    const old = descriptor([], { classes: [{ ...classUpgrade(1), oldClass: 'Counter0' }] })
    expect(parseDescriptor(encodeDescriptor(old))).toMatchObject({ verdict: 'reject' })
  })
})

describe('a manifest', () => {
  const file = (path: string, bytes = 10): BundleManifest['files'][number] => ({
    path,
    bytes,
    sha256: sha,
    chunks: Array.from({ length: Math.ceil(bytes / bundleChunkBytes) }, () => sha)
  })

  it('is refused if its hash is not the expected one', () => {
    const manifest: BundleManifest = { format: 1, files: [file('a.js'), file('b/c.js', bundleChunkBytes + 1)] }
    const bytes = encodeBundleManifest(manifest)
    expect(parseBundleManifest(bytes, computeBundleId(manifest))).toEqual({ verdict: 'accept', value: manifest })
    expect(parseBundleManifest(bytes, sha)).toMatchObject({ verdict: 'reject', code: 'WrongHash' })
  })

  it.each(['../a', '/a', 'a/../../b', 'a//b', './a', 'a/.', 'a\\b', 'C:a', '', 'a\u0000b', '..'])(
    'with the path %j is refused',
    path => {
      for (const format of [1, 2] as const)
        expect(parseBundleManifest(encodeBundleManifest({ format, files: [file(path)] }))).toMatchObject({
          verdict: 'reject'
        })
    }
  )

  it('allows any ordinary file name for a program, but only portable names for a module', () => {
    const files = ['@scope/aux.js', 'A', 'a', 'libstdc++.so.6', 'é (1).txt'].map(path => file(path))
    expect(parseBundleManifest(encodeBundleManifest({ format: 2, files })).verdict).toBe('accept')
    expect(parseBundleManifest(encodeBundleManifest({ format: 1, files })).verdict).toBe('reject')
  })

  it.each([
    ['to a file', 'accept', { link: 'lib/a' }],
    ['to a folder', 'accept', { link: 'lib' }],
    ['out of the bundle', 'reject', { link: '../a' }],
    ['to another link', 'reject', { one: 'two', two: 'lib' }],
    ['in the place of a folder', 'reject', { lib: 'lib/a' }],
    ['below another link', 'reject', { link: 'lib', 'link/b': 'lib' }]
  ])('with a link %s gets the verdict %s', (_what, verdict, targets) => {
    const links = Object.entries(targets).map(([path, target]) => ({ path, target }))
    expect(parseBundleManifest(encodeBundleManifest({ format: 2, files: [file('lib/a')], links })).verdict).toBe(
      verdict
    )
  })

  it.each([
    ['unsorted paths', [file('b'), file('a')]],
    ['one path twice', [file('a'), file('a')]],
    ['too few chunk digests', [{ ...file('a', bundleChunkBytes + 1), chunks: [sha] }]],
    ['more bytes than a bundle may have', [file('a', 1024 ** 3), file('b', 1024 ** 3 + 1)]]
  ])('with %s is refused', (_what, files) => {
    expect(parseBundleManifest(encodeBundleManifest({ format: 1, files }))).toMatchObject({ verdict: 'reject' })
  })
})

describe('an announcement', () => {
  const statement: Announcement = {
    format: 1,
    network,
    peer: '12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp',
    class: 'Counter1',
    groups: ['east'],
    epoch: 1,
    seq: 1,
    run: { id: '0123456789abcdef', startedMs: 1, chosen: 0, refusesCommands: false },
    running: { version: 1, chainId: '0123456789abcdef' },
    floor: 1,
    served: [1, 2],
    versions: [{ version: 2, chainId: '0123456789abcdef', phase: 'waiting', reason: 'why not' }],
    newest: 2,
    instar: '0.0.0'
  }

  it('is the same after encoding and parsing', () => {
    expect(parseAnnouncement(encodeAnnouncement(statement))).toEqual({ verdict: 'accept', value: statement })
  })

  it.each(['aCodeOfALaterRelease', 'x'.repeat(100), { of: 'another form' }])('stays valid with the code %j', code => {
    const versions = statement.versions.map(each => ({ ...each, code }))
    const parsed = parseAnnouncement(new TextEncoder().encode(JSON.stringify({ ...statement, versions })))
    expect(parsed).toMatchObject({ verdict: 'accept', value: { versions: [{ reason: 'why not' }] } })
  })

  it.each([
    ['an unknown phase', { versions: [{ version: 2, chainId: '0123456789abcdef', phase: 'dancing' }] }],
    ['version 0', { running: { version: 0, chainId: '0123456789abcdef' } }],
    ['a sequence of 0', { seq: 0 }],
    ['a run that has no id', { run: { id: '', startedMs: 1, chosen: 0, refusesCommands: false } }],
    ['too many versions', { versions: Array.from({ length: 17 }, () => statement.versions[0]) }]
  ])('with %s is ignored', (_what, over) => {
    expect(parseAnnouncement(encodeAnnouncement({ ...statement, ...over } as Announcement))).toMatchObject({
      verdict: 'ignore'
    })
  })
})

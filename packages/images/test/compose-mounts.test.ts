import { mkdirSync, writeFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import type { ImageMounts } from '../src/build-service.js'
import { ComposeMountResolver } from '../src/compose-mounts.js'
import { createService } from './services.js'
import { createImageBuildContext } from './workplace.js'

/** Takes mounts in their short form, for a project that has the file conf/app.ini. */
async function collect(lines: string[], earlier: ImageMounts = {}) {
  const workplace = createImageBuildContext()
  const project = workplace.newPath()
  mkdirSync(`${project}/conf`, { recursive: true })
  writeFileSync(`${project}/conf/app.ini`, '')
  const volumes = lines.map(line => {
    const [source = '', target = '', mode] = line.split(':')
    return { type: source.includes('/') ? 'bind' : 'volume', source, target, ...(mode && { read_only: mode === 'ro' }) }
  })
  const service = createService({ volumes })
  const compose = { services: [service], required: [], optional: [], volumeNames: new Map(), envFiles: [], hints: [] }
  const all = new ComposeMountResolver({
    project,
    compose,
    workplace,
    privateFolders: [],
    earlierVolumes: Object.values(earlier).flatMap(each => each.volume ?? []),
    earlierMount: (_, path) => earlier[path]
  })
  const { mounts, files } = await all.resolveMounts(service)
  return { mounts, published: [...(files?.keys() ?? [])], kept: [...all.kept], notes: all.hints.join() }
}

it.each<[string, string[], object]>([
  [
    'a volume is read-only where its mount says so',
    ['db:/a:ro', 'db:/b'],
    { mounts: { '/a': { volume: 'db', readOnly: true }, '/b': { volume: 'db' } } }
  ],
  [
    'a read-only folder of the project is published',
    ['./conf:/a:ro'],
    { mounts: { '/a': { readOnly: true } }, published: ['/a'] }
  ],
  [
    'a folder that any mount writes is not published',
    ['./conf:/a:ro', './conf:/b'],
    { mounts: { '/a': { volume: 'conf', readOnly: true }, '/b': { volume: 'conf' } } }
  ],
  [
    'a read-only folder outside the project is a kept volume',
    ['../photos:/a:ro'],
    { mounts: { '/a': { volume: 'web_a', readOnly: true } }, kept: ['web_a'] }
  ],
  [
    'a read-only folder is neither published nor kept if a mount writes a part of it',
    ['./conf:/a:ro', './conf/new:/b'],
    { mounts: { '/a': { volume: 'conf', readOnly: true }, '/b': { volume: 'conf', subpath: 'new' } } }
  ],
  [
    'a read-only folder inside a volume is not published',
    ['./:/a', './conf:/b:ro'],
    { mounts: { '/a': { volume: 'web_a' }, '/b': { volume: 'web_a', subpath: 'conf', readOnly: true } } }
  ],
  ['a writable file becomes a part of the image', ['./conf/app.ini:/a'], { mounts: {}, published: ['/a'] }],
  [
    'a file inside a volume is always read-only',
    ['db:/a', './conf/app.ini:/a/b'],
    { mounts: { '/a': { volume: 'db' }, '/a/b': { readOnly: true } }, published: ['/a/b'] }
  ]
])('%s', async (_, lines, expected) => {
  const { notes: _notes, ...collected } = await collect(lines)
  expect(collected).toEqual({ published: [], kept: [], ...expected })
})

/** Takes `<target>=<volume>[/<subpath>]`, with spaces between the mounts. */
const toMounts = (text: string): ImageMounts =>
  Object.fromEntries(
    Array.from(text.matchAll(/(\S+)=(\w+)(?:\/(\S+))?/g), ([, to = '', volume, subpath]) => [to, { volume, subpath }])
  )

it.each([
  ['nested folders are one volume', './m/x/y:/c ./m/x:/b ./m:/a', '', '/a=m /b=m/x /c=m/x/y'],
  ['nested folders outside the project are one volume', '/$M/x:/b /$M:/a', '', '/a=web_a /b=web_a/x'],
  ['neighbours are separate volumes', './m/x:/a ./m/xy:/b', '', '/a=m_x /b=m_xy'],
  ['a folder around the project does not contain its volumes', '../:/a ./m:/b', '', '/a=web_a /b=m'],
  ['a new inner folder joins the outer volume', './m:/a ./m/x:/b', '/a=m', '/a=m /b=m/x'],
  ['two earlier volumes stay separate', './m:/a ./m/x:/b ./m/x/y:/c', '/a=m /b=m_x', '/a=m /b=m_x /c=m_x/y'],
  ['two earlier volumes outside the project stay separate', '/$M:/a /$M/x:/b', '/a=p /b=q', '/a=p /b=q'],
  ['a new outer folder leaves the inner volume', './m:/a ./m/x:/b', '/b=m_x', '/a=m /b=m_x'],
  ['an inner folder stays in its volume without the outer mount', './m/x:/b', '/a=m /b=m/x', '/b=m/x'],
  ['an inner folder outside the project stays in its volume too', '/$M/x:/b', '/b=p/x', '/b=p/x'],
  ['a folder that leaves the tree gets its own volume', '/$M:/a /$N/x:/b', '/a=p /b=p/x', '/a=p /b=web_b']
])('%s, also in the next release', async (_, lines, earlier, expected) => {
  for (const before of [earlier, expected])
    expect((await collect(lines.split(' '), toMounts(before))).mounts).toEqual(toMounts(expected))
})

it('the plan shows the folder of each volume, and warns if nested folders stay separate', async () => {
  const lines = ['./m:/a', './m/x:/b']
  expect((await collect(lines)).notes).toBe('These volumes replace folders of the project: m (./m).')
  expect((await collect(lines, toMounts('/a=m /b=m_x'))).notes).toMatch(/SEPARATE.*: m_x is not in m\.$/)
})

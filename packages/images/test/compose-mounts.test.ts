import { mkdirSync, writeFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { ProjectMounts } from '../src/compose-mounts.js'
import { createService } from './services.js'
import { createWorkplace } from './workplace.js'

/** Takes mounts in their short form, for a project that has the file conf/app.ini. */
async function collect(lines: string[]) {
  const workplace = createWorkplace()
  const project = workplace.newPath()
  mkdirSync(`${project}/conf`, { recursive: true })
  writeFileSync(`${project}/conf/app.ini`, '')
  const volumes = lines.map(line => {
    const [source = '', target = '', mode] = line.split(':')
    return { type: source.includes('/') ? 'bind' : 'volume', source, target, ...(mode && { read_only: mode === 'ro' }) }
  })
  const service = createService({ volumes })
  const compose = { services: [service], required: [], optional: [], volumeNames: new Map(), envFiles: [], hints: [] }
  const all = new ProjectMounts({
    project,
    compose,
    workplace,
    privateFolders: [],
    earlierVolumes: [],
    earlierVolume: () => undefined
  })
  const { mounts, files } = await all.of(service)
  return { mounts, published: [...(files?.keys() ?? [])], kept: [...all.kept] }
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
  ['a writable file becomes a part of the image', ['./conf/app.ini:/a'], { mounts: {}, published: ['/a'] }],
  [
    'a file inside a volume is always read-only',
    ['db:/a', './conf/app.ini:/a/b'],
    { mounts: { '/a': { volume: 'db' }, '/a/b': { readOnly: true } }, published: ['/a/b'] }
  ]
])('%s', async (_, lines, expected) => {
  expect(await collect(lines)).toEqual({ published: [], kept: [], ...expected })
})

import type { Program } from '@instar/formats'
import { expect, it } from 'vitest'
import { classUpgrade, createVersionLog } from '../../../formats/test/descriptors.js'
import { listNewPeerRequirements } from '../../src/prediction/requirements.js'

it('lists a release of Instar as a new requirement only once', () => {
  const log = createVersionLog(4, version => (version % 2 === 0 ? { runtime: '>=0.3.0' } : {}))
  expect(log.slice(1).map(each => listNewPeerRequirements(log, each.descriptor))).toEqual([['Instar >=0.3.0'], [], []])
})

it('names the command for a grant that a release newly needs', () => {
  const programs = [{}, { devices: { '/dev/gpu': '/dev/dri' } }]
    .map((container): object => ({ image: { container } }))
    .map((fields): Program => ({ name: 'web', run: ['serve'], config: [], files: {}, ...fields }))
  const log = createVersionLog(2, version => ({
    classes: [classUpgrade(version, { program: programs[version - 1]! })]
  }))
  expect(listNewPeerRequirements(log, log[1]!.descriptor)).toContain(
    'a grant that lets web read and write /dev/dri (instar service grant add web /dev/dri)'
  )
})

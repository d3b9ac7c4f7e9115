import { expect, it } from 'vitest'
import { createVersionLog } from '../../../core/test/descriptors.js'
import { listNewPeerRequirements } from '../../src/prediction/requirements.js'

it('lists a release of Instar as a new requirement only once', () => {
  const log = createVersionLog(4, version => (version % 2 === 0 ? { runtime: '>=0.3.0' } : {}))
  expect(log.slice(1).map(each => listNewPeerRequirements(log, each.descriptor))).toEqual([['Instar >=0.3.0'], [], []])
})

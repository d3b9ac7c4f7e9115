import type { ContainerDeclaration } from '@instar/formats'
import { expect, it } from 'vitest'
import { describeUnenforcedLimits } from '../../src/launch/limit-warnings.js'
import { minimalImage, minimalProgram } from '../jobs.js'

const service = (limits: ContainerDeclaration['limits']) => ({
  ...minimalProgram,
  image: { ...minimalImage, container: { limits } }
})
const program = { ...service({ memoryBytes: 1, pids: 1 }), processes: { db: service({ pids: 1, milliCpus: 10 }) } }

it('names each limit with its services, in one warning for each cause', () => {
  expect(describeUnenforcedLimits(program, { whyUnenforced: each => (each === 'cpu' ? 'B' : 'A') })).toEqual([
    expect.stringContaining('because A: mem_limit (main), pids_limit (main, db).'),
    expect.stringContaining('because B: cpus (db).')
  ])
})

it('has no warning if the limits are enforced, or if there are none', () => {
  expect(describeUnenforcedLimits(program, { whyUnenforced: () => undefined })).toEqual([])
  expect(describeUnenforcedLimits(service(undefined), { whyUnenforced: () => 'A' })).toEqual([])
})

import { expect, it } from 'vitest'
import { cgroupLimitsSchema, planCgroups, type CgroupRequest } from '../src/limits.js'

/** Returns the files of each cgroup, by its name. */
function plan(fields: Partial<CgroupRequest>, tasks = { max: Infinity, ofPeer: 0 }, commandCount = 1) {
  const request = { isRehearsal: false, group: 'group', leaf: 'leaf', ofProgram: {}, ofContainer: {}, ...fields }
  return Object.fromEntries(planCgroups(request, tasks, commandCount).map(({ name, files }) => [name, files]))
}

it("allows no swap beyond the operator's memory limit, and lets the kernel kill all processes together", () => {
  expect(plan({ ofProgram: { memoryMiB: 64 } })['group']).toEqual({
    'memory.max': '67108864',
    'memory.oom.group': '1',
    'memory.swap.max': '0'
  })
})

it.each([
  [2, '200000 100000'],
  [1 / 3, '33333 100000']
])('grants %d processors as whole microseconds of a period', (cpus, text) => {
  expect(plan({ ofProgram: { cpus } })['group']).toEqual({ 'cpu.max': text })
})

it("puts the limits of a container inside the operator's, so that authors cannot raise those", () => {
  expect(Object.entries(plan({ ofProgram: { cpus: 1 }, ofContainer: { milliCpus: 2500, memoryBytes: 4096 } }))).toEqual(
    [
      ['commands', { 'pids.max': 'max' }],
      ['live', {}],
      ['group', { 'cpu.max': '100000 100000' }],
      ['leaf', { 'cpu.max': '250000 100000', 'memory.max': '4096', 'memory.swap.max': '4096', 'pids.max': 'max' }]
    ]
  )
})

it.each([
  [20, 1, '23'],
  [20, 2, '26'],
  [2 ** 22, 1, 'max']
])('a pids_limit of %i leaves room for the wrappers of %i commands', (pids, commandCount, text) => {
  expect(plan({ ofContainer: { pids } }, undefined, commandCount)['leaf']).toEqual({ 'pids.max': text })
})

it.each([
  [4915, 59, '4600'],
  [401, 59, '200']
])('commands without limits leave the peer a part of %i tasks (R27)', (max, ofPeer, text) => {
  expect(plan({}, { max, ofPeer })).toEqual({ commands: { 'pids.max': text }, live: {}, shared: {} })
})

it('a rehearsal leaves half of the tasks to the live program', () => {
  expect(plan({ isRehearsal: true }, { max: 4915, ofPeer: 59 })['rehearsal']).toEqual({ 'pids.max': '2300' })
})

it('accepts only whole mebibytes, and at least a hundredth of a processor', () => {
  const valid = [{}, { memoryMiB: 1, cpus: 0.01 }, { memoryMiB: 2048, cpus: 4 }]
  const invalid = [{ memoryMiB: 0 }, { memoryMiB: 1.5 }, { cpus: 0.009 }, { memory: 64 }]
  expect([...valid, ...invalid].filter(each => cgroupLimitsSchema.safeParse(each).success)).toEqual(valid)
})

import { expect, it } from 'vitest'
import { limitsSchema, toCgroupFiles } from '../src/limits.js'

it('sets the memory limit in bytes, and lets the kernel kill all processes together', () => {
  expect(toCgroupFiles({ memoryMiB: 64 }, false).memory).toEqual({ 'memory.max': '67108864', 'memory.oom.group': '1' })
})

it('allows no swap beyond the memory limit', () => {
  expect(toCgroupFiles({ memoryMiB: 64 }, true).memory['memory.swap.max']).toBe('0')
})

it.each([
  [2, '200000 100000'],
  [1 / 3, '33333 100000']
])('grants %d processors as whole microseconds of a period', (cpus, text) => {
  expect(toCgroupFiles({ cpus }, true).cpu).toEqual({ 'cpu.max': text })
})

it('accepts only whole mebibytes, and at least a hundredth of a processor', () => {
  const valid = [{}, { memoryMiB: 1, cpus: 0.01 }, { memoryMiB: 2048, cpus: 4 }]
  const invalid = [{ memoryMiB: 0 }, { memoryMiB: 1.5 }, { cpus: 0.009 }, { memory: 64 }]
  expect([...valid, ...invalid].filter(each => limitsSchema.safeParse(each).success)).toEqual(valid)
})

import { expect, test } from 'vitest'
import { propertyRuns, searchMinutes } from '../property-budget.js'

test('the normal and the large budget give a search the numbers that it names', () => {
  expect([propertyRuns(80, 5000, 'normal'), propertyRuns(80, 5000, 'large')]).toEqual([80, 5000])
  expect(propertyRuns(3, undefined, 'large')).toBe(60)
})

test('the searches of `.ci/long` take their minutes together, however the time is divided among them', () => {
  // Each case takes one second here.
  const [normal, large] = [60 * searchMinutes.normal, 60 * searchMinutes.large]
  const seconds = propertyRuns(10, 3000, 'drawn') + propertyRuns(normal - 10, large - 3000, 'drawn')
  expect(seconds / 60).toBeCloseTo(searchMinutes.drawn, 1)
})

test('`.ci/long` never tries fewer cases than the main job', () => {
  expect(propertyRuns(1, 2, 'drawn')).toBe(1)
})

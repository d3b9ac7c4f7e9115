import { expect, test } from 'vitest'
import { sampleCases, sampleEachKind } from '../draw.js'

const matrix = ['a', 'b', 'c'].flatMap(fault => ['1', '2'].flatMap(side => ['x', 'y'].map(at => fault + side + at)))
const faultOf = (each: string) => each[0]
const sideOf = (each: string) => each[1]
const drawMany = () => Array.from({ length: 200 }, (_, i) => sampleEachKind(`${i}`, matrix, faultOf, sideOf))

test('a draw has each kind of each dimension, in the order of the matrix, and no further case', () => {
  for (const drawn of drawMany()) {
    expect(drawn.map(faultOf)).toEqual(['a', 'b', 'c'])
    expect(new Set(drawn.map(sideOf)).size).toBe(2)
  }
})

test('the same seed and name repeat a draw', () => {
  expect(drawMany()).toEqual(drawMany())
})

test('many draws reach every case', () => {
  expect(new Set(drawMany().flat())).toEqual(new Set(matrix))
})

test('a draw without a dimension has one case, unless the matrix is empty', () => {
  expect([sampleEachKind('one', matrix).length, sampleEachKind('none', []).length]).toEqual([1, 0])
})

test('the main job keeps all its cases', () => {
  expect(sampleCases('all', matrix, faultOf)).toEqual(matrix)
})

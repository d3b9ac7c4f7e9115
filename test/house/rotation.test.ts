import { expect, test } from 'vitest'
import { selectTurn } from '../../scripts/rotation.mjs'

const seconds = new Map(Array.from({ length: 100 }, (_, i) => [`file-${i}`, i % 10 === 0 ? 0 : i]))
const listWeek = (files: string[], first: number) =>
  Array.from({ length: 7 }, (_, day) => selectTurn(files, (file: string) => seconds.get(file)!, first + day))

test.for([0, 5, 20_828])('the seven seeds from %i run each file once', first => {
  expect(
    listWeek([...seconds.keys()], first)
      .flat()
      .sort()
  ).toEqual([...seconds.keys()].sort())
})

test('all turns take about the same time', () => {
  const totals = listWeek([...seconds.keys()], 0).map(files =>
    files.reduce((sum: number, file) => sum + seconds.get(file)!, 0)
  )
  expect(Math.max(...totals) / Math.min(...totals)).toBeLessThan(1.02)
})

test('the order in which a machine lists the files does not change a turn', () => {
  expect(listWeek([...seconds.keys()].reverse(), 0)).toEqual(listWeek([...seconds.keys()], 0))
})

import { expect, it } from 'vitest'
import { formatIdMap, toIdMaps, toUsermodCommand } from '../src/id-maps.js'

const user = { username: 'ada', uid: 1000, gid: 100 }

it('maps root to the user, and the other ids to the first large range with its name or its id', () => {
  const maps = toIdMaps(user, ['bob:100000:65536\nada:170000:10\nada:200000:65536\n', '1000:300000:65535\n'])
  expect(maps?.map(formatIdMap)).toEqual([
    ['0 1000 1', '1 200000 65535'],
    ['0 100 1', '1 300000 65535']
  ])
})

it.each(['', 'ada:100000:65534', 'adam:100000:65536', 'x:ada:100000:65536', 'ada:100000:65536x'])(
  'finds no maps if one of the files has only %j',
  text => {
    expect(toIdMaps(user, [text, 'ada:100000:65536'])).toBeUndefined()
    expect(toIdMaps(user, ['ada:100000:65536', text])).toBeUndefined()
  }
)

it.each([
  ['', '', '100000-165535'],
  ['bob:100000:65536', '', '165536-231071'],
  ['bob:100000:65536', 'eve:300000:1000', '301000-366535']
])('suggests unused ids behind %j and %j', (users, groups, range) => {
  expect(toUsermodCommand('ada', [users, groups]).join(' ')).toBe(
    `usermod --add-subuids ${range} --add-subgids ${range} ada`
  )
})

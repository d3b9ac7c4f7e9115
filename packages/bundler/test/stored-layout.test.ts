import { expect, it } from 'vitest'
import { groupStoredValues } from '../src/draft/stored-layout.js'

it('groups the entries of a collection under its name, although the sources have no such string', () => {
  const entries = ['issues', 'jobs', 'ada'].map(sublevel => ({ sublevel, key: '1', value: sublevel }))
  const source = "const collections = { issues: collection(Id, Issue) }; ctx.state.sublevel('jobs')"
  expect(Object.fromEntries(groupStoredValues({ entries, failed: [] }, source, ['issues']))).toEqual({
    issues: ['issues'],
    jobs: ['jobs'],
    '*': ['ada']
  })
})

import { expect, it } from 'vitest'
import {
  authorNotesLengthMax,
  encodeDescriptor,
  joinReleaseNotes,
  parseDescriptor,
  splitReleaseNotes
} from '../src/index.js'
import { descriptor } from './descriptors.js'

const source = { commit: 'ab'.repeat(20), isClean: true }

it.each(['', 'Fixes the login.', 'Two\n\nparagraphs\n'])('keeps the notes %j apart from the commit', text => {
  for (const each of [source, { commit: 'cd'.repeat(32), isClean: false }])
    expect(splitReleaseNotes(joinReleaseNotes(text, each))).toEqual({ text, source: each })
  expect(splitReleaseNotes(joinReleaseNotes(text, undefined))).toEqual({ text })
})

it.each(['', 'Fixes the login.'])('keeps the notes %j apart from the mark of a skipped check', text => {
  expect(splitReleaseNotes(joinReleaseNotes(text, source, true))).toEqual({ text, source, isUnchecked: true })
  expect(splitReleaseNotes(joinReleaseNotes(text, undefined, true))).toEqual({ text, isUnchecked: true })
})

it('takes only a whole commit id for a commit, because the id reaches git as an argument', () => {
  for (const notes of ['Source-Commit: --help', 'Source-Commit: abcdef', `Source-Commit: ${source.commit}\nmore`])
    expect(splitReleaseNotes(notes)).toEqual({ text: notes })
})

it('fits the longest notes and both trailers into a descriptor', () => {
  const notes = joinReleaseNotes('x'.repeat(authorNotesLengthMax), { commit: 'cd'.repeat(32), isClean: false }, true)
  expect(parseDescriptor(encodeDescriptor(descriptor([], { notes }))).verdict).toBe('accept')
})

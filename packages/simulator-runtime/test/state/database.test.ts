import { expect, test } from 'vitest'
import { toStateDatabaseError, toStateWriteError } from '../../src/state/database.js'

const databaseError = (text: string) =>
  new Error('Database failed', { cause: new Error(`IO error: /state/000012.ldb: ${text}`) })

test.each([
  ['No space left on device', 'DiskFull', /Free some space; the peer then continues by itself\.$/],
  ['Too many open files', 'ProcessNotStarted', /too many files are open on this machine\. The peer retries\.$/],
  ['Input/output error', 'StateDamaged', /restore it from a copy/]
] as const)('explains the database error "%s" as %s', (text, code, sentence) => {
  const error = toStateDatabaseError(databaseError(text), '/state')
  expect(error).toMatchObject({ code, message: expect.stringMatching(sentence) as string })
})

test('asks to start the peer again if the database cannot be written, unless the disk is full', () => {
  expect(toStateWriteError(databaseError('Input/output error'), '/state').message).toMatch(
    /start the peer again\. If that does not help, restore/
  )
  expect(toStateWriteError(databaseError('No space left on device'), '/state').code).toBe('DiskFull')
})

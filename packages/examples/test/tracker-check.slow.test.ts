import { checkUpgrade, defineCalls, describeReport } from '@instar/check'
import { change, defineUpgrade } from '@instar/simulator-runtime'
import { describe, expect, it } from 'vitest'
import type * as z from 'zod'
import v3, * as V3 from '../src/tracker/v3.js'
import v4, * as V4 from '../src/tracker/v4.js'

type OldPerson = z.infer<typeof V3.Person>
type NewPerson = z.infer<typeof V4.Person>

/** The parts of split-name.ts. Each mistake replaces some of them. */
const right = {
  up: ({ name }: OldPerson): NewPerson => {
    const [given = '', ...others] = name.split(' ')
    return { given, family: others.join(' ') }
  },
  down: ({ given, family }: NewPerson): OldPerson => ({ name: `${given} ${family}`.trim() })
}

const mistakes: ReadonlyArray<[planted: string, wrong: Partial<typeof right>, message: RegExp]> = [
  [
    '`up` drops the third word of a name',
    { up: ({ name }) => ({ given: name.split(' ')[0] ?? '', family: name.split(' ')[1] ?? '' }) },
    /^`up` and then `down` of version 2 change \S*name in/
  ],
  [
    '`up` throws for a name of one word',
    {
      up: ({ name }) => {
        const [, given = '', family = ''] = /^(\S+) (.+)$/.exec(name) as RegExpExecArray
        return { given, family }
      }
    },
    /^`up` of version 2 throws for the arguments of/
  ],
  [
    '`up` leaves the space in the family name',
    { up: person => ({ ...right.up(person), family: person.name.replace(/^\S+/, '') }) },
    /^`up` of version 2 converts .* to a value that the new type refuses \(\S*family/
  ],
  [
    '`down` appends a space if there is no family name',
    { down: ({ given, family }) => ({ name: `${given} ${family}` }) },
    /^`down` of version 2 converts .* to a value that the old type refuses \(\S*name/
  ],
  [
    '`down` puts the family name first',
    { down: ({ given, family }) => ({ name: `${family} ${given}`.trim() }) },
    /^`up` and then `down` of version 2 change \S*name in the arguments of logIn/
  ]
]

const calls = defineCalls(V3.contract, { opening: tracker => tracker.logIn({ name: 'Ada Lovelace' }) })

describe('upgrade check finds in the split of a name that', () => {
  it.each(mistakes)('%s', async (_, wrong, message) => {
    const { up, down } = { ...right, ...wrong }
    const upgrade = defineUpgrade({ from: v3, to: v4, changes: [change(V3.Person, V4.Person, { up, down })] })
    const report = await checkUpgrade({
      versions: [v3, upgrade],
      specifications: [calls],
      seed: 1
    })
    expect(report.failure?.text, describeReport(report)).toMatch(message)
  })
})

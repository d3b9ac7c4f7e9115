import type { MigrationSteps } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { migrationStepWildcard, type SourceVersionOptions } from '../../src/draft/inputs.js'
import { computeReleaseAncestry } from '../../src/draft/release-position.js'
import {
  draftMigrationSteps,
  type DraftMigrationStepsInit,
  listAuthorQuestionsAboutMigrationSteps,
  loadPublishedClassWithMigrationSteps
} from '../../src/draft/steps.js'
import {
  beta,
  containing,
  createLog,
  createPlannerContext,
  legacyMigration,
  programRelease,
  stable,
  stepFiles,
  withSteps,
  type StatusOptions,
  type VersionSpec
} from '../builders.js'

/** A release that needs the step 1-a without having its file. */
const tidied = (...names: string[]): VersionSpec => ({ steps: { files: stepFiles(...names), gone: ['1-a'] } })
const renamed: VersionSpec = { steps: { files: stepFiles('2-a'), had: { '2-a': '1-a' } } }
const stepInBeta = [beta(1, withSteps('1-a')), stable(1)]
const both = { stable: 3, beta: 2 }

describe('a release', () => {
  type Options = Partial<DraftMigrationStepsInit> & StatusOptions & { bases?: Record<string, number> }

  function draft(later: VersionSpec[], names: string[], options: Options) {
    const { log, status } = createPlannerContext([programRelease, ...later], options)
    const place = computeReleaseAncestry(log, options.bases ?? { stable: log.length })
    return draftMigrationSteps(stepFiles(...names), { since: 1, className: 'Shop' }, { log, status, place, ...options })
  }

  it('keeps published steps that are misordered, but cannot add another one', () => {
    const names = ['V1__a', 'V1.1__b']
    expect(draft([withSteps(...names)], [...names, 'V2__c'], {}).files).toHaveProperty('V2__c')
    expect(() => draft([withSteps(...names)], [...names, 'V1.2__c'], {})).toThrow('rename V1.2__c, so')
  })

  const one = [withSteps('1-a')]
  const repair = { bases: { stable: 1 } }

  it.each<[string, VersionSpec[], string[], Options, Partial<MigrationSteps>]>([
    ['needs the steps in its folder', one, ['1-a', '2-b'], {}, {}],
    ['needs the earlier steps whose files are gone', [withSteps('10-b', '9-a')], [], {}, { gone: ['9-a', '10-b'] }],
    ['needs the steps of a halted base', one, [], { halted: [2] }, { gone: ['1-a'] }],
    ['only reads the steps of a reverted base', one, [], { reverted: [2] }, { accepted: ['1-a'] }],
    ['drops the files of a superseded version', one, [], { ...repair, builtOn: [1, 2] }, {}],
    ['reads the steps of --reads', one, [], { ...repair, reads: [2] }, { accepted: ['1-a'] }],
    ['reads the steps that its base has accepted', [{ steps: { accepted: ['1-a'] } }], [], {}, { accepted: ['1-a'] }],
    [
      'needs the steps that the bad release had already deleted',
      [...one, tidied('2-b')],
      [],
      { ...repair, builtOn: [1, 3] },
      { gone: ['1-a'] }
    ],
    [
      'drops those steps if the bad release was reverted',
      [...one, tidied('2-b')],
      [],
      { ...repair, builtOn: [1, 3], reverted: [3] },
      {}
    ],
    ['drops a superseded --migrate', [legacyMigration, programRelease], [], { ...repair, builtOn: [1, 3] }, {}],
    ['needs the steps of all its channels', stepInBeta, [], { bases: both }, { gone: ['1-a'] }],
    [
      'only reads the steps of the channel that --reads names',
      stepInBeta,
      [],
      { bases: both, reads: [2] },
      { accepted: ['1-a'] }
    ],
    ['needs the steps of its only base despite --reads', one, [], { reads: [2] }, { gone: ['1-a'] }],
    ['records a renamed step under its old name', one, ['2-a'], { had: { '2-a': '1-a' } }, { had: { '2-a': '1-a' } }],
    [
      'keeps the first name after a second renaming',
      [...one, renamed],
      ['3-a'],
      { had: { '3-a': '2-a' } },
      { had: { '3-a': '1-a' } }
    ],
    ['inherits an answer of --had', [...one, renamed], ['2-a'], {}, { had: { '2-a': '1-a' } }],
    ['keeps that answer when the file is gone', [...one, renamed], [], {}, { gone: ['2-a'], had: { '2-a': '1-a' } }],
    ['takes that answer back with none', [...one, renamed], ['2-a'], { had: { '2-a': 'none' } }, { accepted: ['1-a'] }],
    [
      'can add a step that all data has had',
      [],
      ['1-a'],
      { had: { '1-a': '1', [migrationStepWildcard]: 'none' } },
      { had: { '1-a': 'version 1' } }
    ],
    [
      'can give a --migrate a file',
      [legacyMigration],
      ['1-a'],
      { had: { '1-a': '2' } },
      { had: { '1-a': 'version 2' } }
    ]
  ])('%s', (_, later, names, options, steps) => {
    expect(draft(later, names, options)).toEqual({
      files: stepFiles(...names),
      gone: [],
      accepted: [],
      had: {},
      ...steps
    })
  })

  it.each([
    [{ '2-b': '7' }, '7 is neither an earlier step nor a version with --migrate'],
    [{ '3-c': '1-a' }, 'The folder of --migrations has no file 3-c']
  ])('refuses --had %j', (had, message) => {
    expect(() => draft(one, ['2-b'], { had })).toThrow(message)
  })
})

it('returns published code with its steps, but without a --migrate', async () => {
  const knowledge = createPlannerContext([programRelease, legacyMigration, withSteps('1-a')])
  expect((await loadPublishedClassWithMigrationSteps(knowledge, 'Shop', 2)).builtProgram?.steps).toEqual({})
  expect((await loadPublishedClassWithMigrationSteps(knowledge, 'Shop', 3)).builtProgram?.steps).toEqual(
    stepFiles('1-a')
  )
})

describe('the command', () => {
  const ask = (later: VersionSpec[], choices: SourceVersionOptions = {}, shipped?: string[]) =>
    listAuthorQuestionsAboutMigrationSteps(createLog(programRelease, ...later), choices, shipped)
  const allNew = { had: { [migrationStepWildcard]: 'none' } }
  const joined = [...stepInBeta, { ...tidied(), channels: both }]

  it.each<[string, VersionSpec[], string, SourceVersionOptions]>([
    [
      'a new step has the code of a missing one',
      [withSteps('1-a'), tidied('2-a')],
      'The step 2-a has the code of 1-a',
      { had: { '2-a': '1-a' } }
    ],
    [
      'a new step has the code of one that is long gone',
      [withSteps('1-a'), tidied(), tidied('2-a')],
      'write --had 2-a=none',
      { had: { '2-a': '1-a' } }
    ],
    [
      'a new step has the code of an accepted one',
      [...stepInBeta, stable(3, { steps: { files: stepFiles('2-a'), accepted: ['1-a'] } })],
      'Have you renamed it?',
      { had: { '2-a': '1-a' } }
    ],
    [
      'one step disappears while another appears',
      [withSteps('1-a'), tidied('2-b')],
      'lacks the step 1-a, and has the step 2-b',
      allNew
    ],
    [
      'a repair replaces a step',
      [withSteps('1-a'), { ...withSteps('2-b'), supersedes: [2] }],
      'lacks the step 1-a',
      allNew
    ],
    [
      'a step replaces a reverted one',
      [withSteps('1-a'), { supersedes: [2], reverts: true }, withSteps('2-b')],
      'lacks the step 1-a',
      allNew
    ],
    [
      'a channel would get a step that the folder lacks',
      joined,
      'Version 2 has the step 1-a, but this release and another of its channels do not',
      { reads: [2] }
    ]
  ])('asks if %s, until it has the answer', (_, later, words, answer) => {
    expect(ask(later)).toEqual([{ text: containing(words), answer }])
    expect(ask(later, answer)).toEqual([])
  })

  it('asks which files stand for the versions with --migrate', () => {
    expect(ask([legacyMigration, legacyMigration, withSteps('1-a')])).toEqual([
      {
        text: containing(
          'Version 2 and version 3 converted the data with --migrate, and this release brings the step 1-a.'
        ),
        answer: { had: { '<file-of-2>': '2', '<file-of-3>': '3' } }
      }
    ])
  })

  it('asks about files that the previous release had, unless they were steps', () => {
    expect(ask([withSteps('1-a'), withSteps('1-a', '2-b', '3-c')], {}, ['1-a', '2-b'])).toEqual([
      { text: containing('already had the files of the step 2-b.'), answer: { had: { '2-b': '1' } } }
    ])
  })

  it('accepts --from as the answer that the code needs the step of another channel', () => {
    expect(ask(joined, { from: [{ version: 2 }] })).toEqual([])
  })

  it.each<[string, VersionSpec[]]>([
    ['a step is added', [withSteps('1-a'), withSteps('1-a', '2-a')]],
    ['one of two steps is deleted', [withSteps('1-a'), withSteps('1-a', '2-a'), tidied('2-a')]],
    ['a step is added long after another was deleted', [withSteps('1-a'), tidied(), tidied('2-b')]],
    [
      'a step is added beside a renamed one',
      [withSteps('1-a'), { steps: { ...renamed.steps, files: stepFiles('2-a', '3-b') } }]
    ],
    [
      'all data has had the new step',
      [withSteps('1-a'), { steps: { ...tidied('2-b').steps, had: { '2-b': 'version 1' } } }]
    ],
    ['a step follows the repair that dropped another', [withSteps('1-a'), { supersedes: [2] }, withSteps('2-b')]],
    ['the folder has the step of the other channel', [...stepInBeta, { ...withSteps('1-a'), channels: both }]],
    ['both channels have had the deleted step', [withSteps('1-a'), { ...tidied(), channels: { stable: 2, beta: 2 } }]]
  ])('does not ask if %s', (_, later) => {
    expect(ask(later)).toEqual([])
  })
})

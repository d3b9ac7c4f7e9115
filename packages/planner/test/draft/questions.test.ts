import { describe, expect, it } from 'vitest'
import { createBadInputError, migrationStepWildcard, type SourceVersionOptions } from '../../src/draft/inputs.js'
import {
  assertNoUnansweredQuestions,
  draftOrThrowAllQuestions,
  type QuestionForAuthor,
  UnansweredQuestionsError
} from '../../src/draft/questions.js'
import { confirmationError } from '../builders.js'

const readsTwo: QuestionForAuthor = { text: 'Does it read 2?', answer: { reads: [2] } }
const replacesThree: QuestionForAuthor = { text: 'Does it replace 3?', answer: { supersedes: 3 } }

describe('UnansweredQuestionsError', () => {
  it.each<[QuestionForAuthor['answer'], string]>([
    [{ supersedes: 3 }, '--supersedes 3'],
    [{ from: [{ version: 1 }, { version: 2, entry: '<module>' }] }, '--from 1 --from 2=<module>'],
    [{ reads: [1, 2] }, '--reads 1 --reads 2'],
    [{ had: { '2-a': '1-a', [migrationStepWildcard]: 'none' } }, '--had 2-a=1-a --had none']
  ])('writes the answer %j as %s', (answer, line) => {
    expect(new UnansweredQuestionsError([{ text: '', answer }]).options).toEqual(line.split(' '))
  })

  it('lists every question, and each option once', () => {
    expect(new UnansweredQuestionsError([readsTwo, { ...readsTwo, text: 'Really?' }])).toMatchObject({
      code: 'BadInput',
      message: 'Does it read 2? Really?',
      detail: { questions: ['Does it read 2?', 'Really?'], options: ['--reads', '2'] }
    })
  })
})

describe('draftOrThrowAllQuestions', () => {
  /** Runs a draft that first has this question, and throws this error when it has the answer. */
  const askThenThrow = (question: QuestionForAuthor, error: Error) =>
    draftOrThrowAllQuestions<SourceVersionOptions, never>({}, ({ reads }) =>
      Promise.reject(reads ? error : new UnansweredQuestionsError([question]))
    )

  it('returns a draft that has no questions', async () => {
    expect(await draftOrThrowAllQuestions({ reads: [2] }, async ({ reads }) => reads)).toEqual([2])
  })

  it('also asks the questions that an answer raises, each of them once', async () => {
    await expect(askThenThrow(readsTwo, new UnansweredQuestionsError([readsTwo, replacesThree]))).rejects.toMatchObject(
      {
        questions: [readsTwo, replacesThree]
      }
    )
  })

  it('names a refusal that would follow the answers', async () => {
    await expect(askThenThrow(readsTwo, createBadInputError('No.'))).rejects.toMatchObject(
      confirmationError('Does it read 2? With these answers, one problem remains. No.', '--reads 2')
    )
  })

  it('passes on a refusal without questions, and an unexpected error', async () => {
    const [refusal, bug] = [createBadInputError('No.'), new TypeError('bug')]
    await expect(draftOrThrowAllQuestions({}, () => Promise.reject(refusal))).rejects.toBe(refusal)
    await expect(askThenThrow(readsTwo, bug)).rejects.toBe(bug)
  })

  it.each<[string, SourceVersionOptions, QuestionForAuthor['answer'], SourceVersionOptions]>([
    [
      'adds an answer to the options',
      { supersedes: 'none', from: [{ version: 1 }], reads: [1], had: { a: '1' } },
      { supersedes: 2, from: [{ version: 2 }], reads: [2], had: { b: '2' } },
      { supersedes: 2, from: [{ version: 1 }, { version: 2 }], reads: [1, 2], had: { a: '1', b: '2' } }
    ],
    ['keeps the options that an answer lacks', { supersedes: 2 }, {}, { supersedes: 2, from: [], reads: [], had: {} }],
    [
      'leaves out the placeholders of an answer',
      {},
      { from: [{ version: 2, entry: '<module>' }], had: { '<file-of-2>': '2' } },
      { from: [], reads: [], had: { [migrationStepWildcard]: 'none' } }
    ]
  ])('%s for the next round, and still asks', async (_, given, answer, next) => {
    const rounds: SourceVersionOptions[] = []
    const drafting = draftOrThrowAllQuestions(given, async choices =>
      assertNoUnansweredQuestions(rounds.push(choices) === 1 ? [{ text: 'Yes?', answer }] : [])
    )
    await expect(drafting).rejects.toThrow('Yes?')
    expect(rounds).toEqual([given, next])
  })
})

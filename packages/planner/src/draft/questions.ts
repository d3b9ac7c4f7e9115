// Instar cannot know which version's source code a release is based on, or which versions' data the new code can read. So Instar asks the
// author, and reports all questions together in one error.

import { InstarError, isMigrationStepFileName } from '@instar/formats'
import { migrationStepWildcard, type SourceVersionOptions } from './inputs.js'

/** A question about a release that only its author can answer. */
export interface QuestionForAuthor {
  /** The text for the author: the facts, the question, and what to do if the answer is no. */
  readonly text: string
  /** The command-line options with which the author answers yes. The author must replace a value in angle brackets, such as `<module>`. */
  readonly answer: Omit<SourceVersionOptions, 'channel'>
}

/** The error for a release that cannot be drafted until the author answers some questions. */
export class UnansweredQuestionsError extends InstarError {
  readonly questions: readonly QuestionForAuthor[]
  /** The arguments to add to the command line if the answer to all questions is yes. */
  readonly options: readonly string[]

  constructor(questions: readonly QuestionForAuthor[]) {
    const options = [...new Set(questions.flatMap(each => formatAnswerOptions(each.answer)))].flatMap(each =>
      each.split(' ')
    )
    const texts = questions.map(each => each.text)
    super('BadInput', texts.join(' '), { detail: { questions: texts, options } })
    this.questions = questions
    this.options = options
  }
}

/**
 * Calls `draft`, and returns its result. If `draft` throws questions for the author, calls it again as if the author had answered yes,
 * because an answer can raise further questions. In this way, the author sees all questions at once.
 * @throws UnansweredQuestionsError with the questions of all rounds
 */
export async function draftOrThrowAllQuestions<Choices extends SourceVersionOptions, T>(
  choices: Choices,
  draft: (choices: Choices) => Promise<T>
): Promise<T> {
  const asked: QuestionForAuthor[] = []
  for (let count = -1; count < asked.length;) {
    count = asked.length
    try {
      const drafted = await draft(asked.map(each => each.answer).reduce(withAnswer<Choices>, choices))
      if (count === 0) return drafted
    } catch (thrown) {
      if (thrown instanceof UnansweredQuestionsError) {
        const known = new Set(asked.map(each => JSON.stringify(each.answer)))
        asked.push(...thrown.questions.filter(each => !known.has(JSON.stringify(each.answer))))
      } else if (count > 0 && thrown instanceof InstarError)
        throw new UnansweredQuestionsError([
          ...asked,
          { text: `With these answers, one problem remains. ${thrown.message}`, answer: {} }
        ])
      else throw thrown
    }
  }
  throw new UnansweredQuestionsError(asked)
}

/**
 * Throws if the list contains any question for the author.
 * @throws UnansweredQuestionsError
 */
export function assertNoUnansweredQuestions(questions: readonly QuestionForAuthor[]): void {
  if (questions.length > 0) throw new UnansweredQuestionsError(questions)
}

/** Adds an answer to the author's options. Leaves out placeholders that the author must fill in, such as `<module>`. */
function withAnswer<Choices extends SourceVersionOptions>(
  choices: Choices,
  { supersedes, ends, from = [], reads = [], had = {} }: QuestionForAuthor['answer']
): Choices {
  return {
    ...choices,
    supersedes: supersedes ?? choices.supersedes,
    ends: ends ?? choices.ends,
    from: [...(choices.from ?? []), ...from.filter(each => each.entry === undefined)],
    reads: [...(choices.reads ?? []), ...reads],
    had: {
      ...choices.had,
      ...(Object.keys(had).every(isMigrationStepFileName) ? had : { [migrationStepWildcard]: 'none' })
    }
  }
}

function formatAnswerOptions({
  supersedes,
  ends,
  from = [],
  reads = [],
  had = {}
}: QuestionForAuthor['answer']): string[] {
  return [
    ...(supersedes === undefined ? [] : [`--supersedes ${supersedes}`]),
    ...(ends === undefined ? [] : [`--ends ${ends}`]),
    ...from.map(({ version, entry }) => `--from ${version}${entry === undefined ? '' : `=${entry}`}`),
    ...reads.map(each => `--reads ${each}`),
    ...Object.entries(had).map(
      ([file, earlier]) => `--had ${file === migrationStepWildcard ? '' : `${file}=`}${earlier}`
    )
  ]
}

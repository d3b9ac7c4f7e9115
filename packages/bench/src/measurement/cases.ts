import type { BenchmarkSuiteContext } from '../suite.js'
import type { BaselineComparisonInput } from './measurement.js'
import { measureInInterleavedRounds } from './rounds.js'

interface Cases<Subject, Sample> extends Pick<BaselineComparisonInput, 'caseOf'> {
  readonly subjects: readonly Subject[]
  readonly rounds: number
  /** Number of runs before `rounds` whose results are dropped. They let V8 optimize the code. Default: 0. */
  readonly warmUps?: number
  readonly measure: (subject: Subject, isWarmUp: boolean) => Sample | Promise<Sample>
}

/** Measures the subjects that `--only` selects, in interleaved rounds, and shows the progress. Returns the samples, keyed by the subject's name. */
export async function measureSelectedCases<Subject extends { readonly name: string }, Sample>(
  { only, signal, progress }: Omit<BenchmarkSuiteContext, 'report'>,
  { subjects, rounds, warmUps = 0, caseOf = name => name, measure }: Cases<Subject, Sample>
): Promise<Map<string, readonly Sample[]>> {
  const samples = await measureInInterleavedRounds({
    subjects: subjects.filter(({ name }) => only?.test(caseOf(name)) ?? true),
    rounds: warmUps + rounds,
    async measure(subject, round) {
      signal.throwIfAborted()
      progress(`${caseOf(subject.name)}, ${round < warmUps ? 'warming up' : `run ${round - warmUps + 1} of ${rounds}`}`)
      return measure(subject, round < warmUps)
    }
  })
  return new Map([...samples].map(([{ name }, all]) => [name, all.slice(warmUps)]))
}

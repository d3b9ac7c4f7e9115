/**
 * Measures several subjects in interleaved rounds: first A B C, then C B A, and so on. If the machine slowly becomes faster or slower, this
 * affects all subjects equally.
 *
 * @returns the results of each subject, in the order of the rounds
 */
export async function measureInInterleavedRounds<Subject, Result>(init: {
  readonly subjects: readonly Subject[]
  readonly rounds: number
  readonly measure: (subject: Subject, round: number) => Promise<Result>
}): Promise<ReadonlyMap<Subject, readonly Result[]>> {
  const results = new Map<Subject, Result[]>(init.subjects.map(subject => [subject, []]))
  for (let round = 0; round < init.rounds; round++) {
    const order = round % 2 === 0 ? init.subjects : init.subjects.toReversed()
    for (const subject of order) results.get(subject)?.push(await init.measure(subject, round))
  }
  return results
}

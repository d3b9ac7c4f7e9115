// Rotates the weekly files of .ci/long. Any seven consecutive seeds run each file once, and take about the same time.

const turnsCount = 7

/** Returns the files of this seed's turn. Each file, the longest first, joins the turn that has the least time so far. */
export function selectTurn(files, secondsOf, seed) {
  const turns = Array.from({ length: turnsCount }, () => ({ seconds: 0, files: [] }))
  for (const file of files.toSorted().toSorted((a, b) => secondsOf(b) - secondsOf(a))) {
    const shortest = turns.reduce((best, each) => (each.seconds < best.seconds ? each : best))
    // A file without a kept time must count too, or one turn would get all new files.
    shortest.seconds += secondsOf(file) || 1
    shortest.files.push(file)
  }
  return turns[seed % turnsCount].files
}

// Compares the processor time of each test file with the time that .ci/times keeps for it. The times include all child processes. A fixed
// loop measures the speed of the machine, so that the times of two machines are comparable. That loop does not notice a slow disk or a busy
// neighbour. So a file counts as slower only if it has grown more than the median file.
//
//   node scripts/cpu-times.mjs report JOB   names the files of the last run that have become slower. JOB is `run` or `long`
//   node scripts/cpu-times.mjs keep JOB     writes the times of that run to .ci/times/JOB.json
//
// test/set-up-file.ts appends the measurements to .cache/times/JOB.jsonl.

import { createHash } from 'node:crypto'
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { relative } from 'node:path'

/** A file is slower if it exceeds its kept time by both this factor and this many seconds. Smaller differences are noise. */
const slower = { factor: 1.5, seconds: 3 }
/** The median says something about the machine only if this many files have run, each with a kept time of at least this many seconds. */
const sampleMin = { files: 10, seconds: 1 }

const [action, job] = process.argv.slice(2)
const [measuredPath, keptPath] = [`.cache/times/${job}.jsonl`, `.ci/times/${job}.json`]
if (!['report', 'keep'].includes(action) || !['run', 'long'].includes(job)) {
  console.error('Usage: node scripts/cpu-times.mjs report|keep run|long')
  process.exit(2)
}

const entries = (existsSync(measuredPath) ? (readFileSync(measuredPath, 'utf8').match(/^\{.*\}$/gm) ?? []) : []).map(
  line => JSON.parse(line)
)
const kept = existsSync(keptPath) ? JSON.parse(readFileSync(keptPath, 'utf8')) : undefined
const ran = entries.filter(each => each.file !== undefined && !relative('.', each.file).startsWith('..'))
if (ran.length === 0) console.log('No processor times were measured.')
else {
  const calibrationMs = entries.findLast(each => each.calibrationMs !== undefined)?.calibrationMs ?? calibrate()
  // Express all times in the speed of the machine that has recorded the kept ones.
  const scale = (kept?.calibrationMs ?? calibrationMs) / calibrationMs
  const seconds = new Map(ran.map(({ file, cpuMs }) => [relative('.', file), Math.round((cpuMs * scale) / 100) / 10]))
  if (action === 'keep') keep(seconds, kept?.calibrationMs ?? calibrationMs)
  else report(seconds, scale)
}

function report(seconds, scale) {
  const keptOf = file => kept?.seconds[file] ?? 0
  const sum = of => Math.round([...seconds.keys()].reduce((total, file) => total + of(file), 0))
  const speed = `scaled by ${scale.toFixed(2)} for the speed of this machine`
  console.log(
    `Processor time of ${seconds.size} files: ${sum(file => seconds.get(file))} s, ${speed}. ${keptPath} has ${sum(keptOf)} s for them.`
  )
  const medianRatio = computeMedianRatio(seconds, keptOf)
  if (medianRatio !== undefined) console.log(`The median file took ${medianRatio.toFixed(2)} times its kept time.`)
  const grown = [...seconds].filter(([file, now]) => {
    const expected = (medianRatio ?? 1) * keptOf(file)
    return now > slower.factor * expected && now > expected + slower.seconds
  })
  for (const [file, now] of grown.sort(([a, x], [b, y]) => y - keptOf(b) - (x - keptOf(a))).slice(0, 20))
    console.log(`  ${kept?.seconds[file] === undefined ? 'new   ' : 'slower'}  ${keptOf(file)} s → ${now} s  ${file}`)
  if (grown.length > 0) console.log(`To accept these times, run: node scripts/cpu-times.mjs keep ${job}`)
}

/** Returns the median ratio of a file's time to its kept time, or `undefined` if too few files have run. */
function computeMedianRatio(seconds, keptOf) {
  const ratios = [...seconds]
    .filter(([file]) => keptOf(file) >= sampleMin.seconds)
    .map(([file, now]) => now / keptOf(file))
    .sort((a, b) => a - b)
  return ratios.length < sampleMin.files ? undefined : ratios[Math.floor(ratios.length / 2)]
}

/** A run of some files leaves the times of the others as they are. */
function keep(seconds, calibrationMs) {
  const all = Object.entries({ ...kept?.seconds, ...Object.fromEntries(seconds) }).filter(([file]) => existsSync(file))
  const sorted = Object.fromEntries(all.sort(([a], [b]) => (a < b ? -1 : 1)))
  mkdirSync('.ci/times', { recursive: true })
  writeFileSync(keptPath, `${JSON.stringify({ calibrationMs, seconds: sorted }, undefined, 2)}\n`)
  console.log(`Wrote the times of ${seconds.size} files to ${keptPath}.`)
}

/** Measures the processor time of work like that of a peer, and stores it with the run. It takes the fastest of five attempts. */
function calibrate() {
  const attempts = Array.from({ length: 5 }, () => {
    const before = process.cpuUsage()
    const hashes = new Map()
    for (let i = 0; i < 60_000; i++) {
      const text = JSON.stringify({ i, words: ['upgrade', 'peer', String(i)] })
      hashes.set(createHash('sha256').update(text).digest('hex'), JSON.parse(text))
    }
    const { user, system } = process.cpuUsage(before)
    return Math.round((user + system) / 1000)
  })
  const calibrationMs = Math.min(...attempts)
  appendFileSync(measuredPath, `${JSON.stringify({ calibrationMs })}\n`)
  return calibrationMs
}

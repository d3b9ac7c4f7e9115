import { runCaptured, type CapturedRun } from '../src/run.js'

export interface RanHere extends CapturedRun {
  readonly questions: readonly string[]
}

/**
 * Runs a command in this process, and records its questions.
 *
 * @param answer the answer to every question. If undefined, the command has no terminal
 */
export async function instarHere(cwd: string, args: readonly string[], answer?: string): Promise<RanHere> {
  const questions: string[] = []
  if (answer === undefined) return { ...(await runCaptured(args, { cwd })), questions }
  const ask = async (question: string): Promise<string> => {
    questions.push(question)
    return answer
  }
  return { ...(await runCaptured(args, { cwd, canAsk: true, ask })), questions }
}

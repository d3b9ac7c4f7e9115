import { runCliCaptured, type CapturedRun } from '../src/run.js'

export interface InProcessRun extends CapturedRun {
  readonly questions: readonly string[]
}

/**
 * Runs an `instar` command in this process, and records the prompts that it shows.
 * @param answer the answer to every prompt. If undefined, the command runs without a terminal
 */
export async function runInstarInProcess(cwd: string, args: readonly string[], answer?: string): Promise<InProcessRun> {
  const questions: string[] = []
  if (answer === undefined) return { ...(await runCliCaptured(args, { cwd })), questions }
  const ask = async (question: string): Promise<string> => {
    questions.push(question)
    return answer
  }
  return { ...(await runCliCaptured(args, { cwd, canAsk: true, ask })), questions }
}

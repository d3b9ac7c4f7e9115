export interface BenchProgressLine {
  show(text: string): void
  /** Removes the progress line, so that other output can follow. */
  clear(): void
}

/** Shows progress in one line that is overwritten. It prints nothing if the stream is not a terminal. */
export function createBenchProgressLine(stream: NodeJS.WriteStream): BenchProgressLine {
  const rewrite = (text: string): void => void stream.write(`\r\u001b[2K${text}`)
  if (!stream.isTTY) return { show: () => undefined, clear: () => undefined }
  return {
    show: text => rewrite(text.slice(0, Math.max(20, stream.columns - 1))),
    clear: () => rewrite('')
  }
}

// A reporter for vitest. It prints the errors of a file as soon as that file ends. Vitest's own reporter prints them when all files have
// ended. In .ci/long, that can be an hour later, and a job that is stopped would never show them.

export default class PrintFailures {
  onTestModuleEnd(module) {
    const suites = [module, ...module.children.allSuites()]
    for (const suite of suites) print(module, suite.fullName, suite.errors())
    for (const test of module.children.allTests('failed')) print(module, test.fullName, test.result().errors)
  }

  /** Vitest passes if `-t` matches no title. */
  onTestRunEnd(modules) {
    if (modules.some(module => module.state() !== 'skipped')) return
    console.error('--- failed: no test has run')
    process.exitCode = 1
  }
}

function print({ relativeModuleId }, title, errors) {
  for (const error of errors)
    console.error(`--- failed: ${[relativeModuleId, title].filter(Boolean).join(' > ')}\n${formatWithCauses(error)}`)
}

/** A property test has its real error in the cause. */
function formatWithCauses({ stack, message, diff, cause }) {
  return [stack || message, diff, cause && `Caused by: ${formatWithCauses(cause)}`].filter(Boolean).join('\n')
}

export const fill = 'mkdir photos; for n in 1 2 3 4 5 6 7; do yes $n | head -c 10000000 > photos/$n; done'

# A job that publishes stored results.
cp -r .stored/run .after
check 0 summary 'headroom-reports summary .stored/run >summary.txt'
check 0 html 'headroom-reports html .stored/run -o run.html'
check 0 html-plan 'headroom-reports html .stored/plan.json -o plan.html'
check 0 svg 'headroom-reports svg .stored/run latency -o latency.svg'
check 0 md 'headroom-reports md .stored/run operations >operations.md'
for table in operations percentiles faults audit; do
	check 0 csv-$table "headroom-reports csv .stored/run $table >$table.csv"
done
check 2 csv-unknown-table 'headroom-reports csv .stored/run nothing >nothing.csv'
check 0 compare 'headroom-reports compare .stored/run .after --json >compare.json'
check 0 compare-gate 'headroom-reports compare .stored/run .after --gate --threshold 5% --undecided pass'
check 0 compare-plans 'headroom-reports compare .stored/plan.json .stored/plan.json --json >plans.json'
check 0 verify 'headroom-reports verify .stored/run'
sed -i '0,/"count": *[0-9]*/s//"count":1/' .after/run.json
check 3 verify-edited 'headroom-reports verify .after'
check 2 missing-run 'headroom-reports summary nowhere'

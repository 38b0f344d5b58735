package program

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"headroom/planner/catalog"
	"headroom/planner/internal/pricelist"
	"headroom/workloads/command"
	"headroom/workloads/display"
)

// importCommand makes the command that turns providers' price files into a catalog.
func importCommand(f *pflag.FlagSet) command.Run {
	var cfg pricelist.Config
	f.StringVar(&cfg.Region, "region", "",
		"`REGION` whose prices are kept, such as eu-central-1 or westeurope (default: the only one in the files)")
	f.StringVar((*string)(&cfg.Payment), "payment", string(pricelist.AllUpfront),
		"`OPTION` of AWS reservations: all-upfront, partial-upfront or no-upfront")
	f.BoolVar(&cfg.Convertible, "convertible", false, "take convertible EC2 reservations instead of standard ones")
	run := func(ctx context.Context, o *options, out io.Writer) error { return runImport(ctx, o, cfg, out) }
	return newCommand(run, addCatalogFlag, func(o *options, f *pflag.FlagSet) {
		f.StringVarP(&o.output, "out", "o", "-", "`FILE` to write the catalog to, - for standard output")
	})(f)
}

func runImport(ctx context.Context, o *options, cfg pricelist.Config, out io.Writer) (err error) {
	if !slices.Contains(pricelist.Payments, cfg.Payment) {
		return command.Usagef("--payment %q: want one of %v", cfg.Payment, pricelist.Payments)
	}
	if o.output != "-" {
		if err := checkWritable(o.output); err != nil {
			return command.Usage(err)
		}
	}
	if cfg.Types, err = catalog.Load(append(catalog.Default(), o.catalogFiles...)); err != nil {
		return command.Usage(err)
	}
	cfg.Now = priceReferenceTime()
	list := pricelist.New(cfg)
	for _, path := range o.args {
		if err := readPrices(ctx, list, path); err != nil {
			return inputError(ctx, err)
		}
	}
	var text bytes.Buffer
	s, err := list.Write(&text)
	if err != nil {
		return command.Usage(err)
	}
	if o.output == "-" {
		printImported(o.stderr, s)
		_, err = text.WriteTo(out)
		return err
	}
	if err := os.WriteFile(o.output, text.Bytes(), 0o644); err != nil {
		return err
	}
	printImported(out, s)
	fmt.Fprintf(out, "catalog file: %s; plan with --catalog %[1]s, and choose a commitment with --set catalog.price=reserved-3y\n",
		o.output)
	return nil
}

// readPrices adds a file to the list. The path - stands for standard input.
func readPrices(ctx context.Context, list *pricelist.List, path string) (err error) {
	f := os.Stdin
	if path != "-" {
		if f, err = os.Open(path); err != nil {
			return err
		}
		defer f.Close()
	}
	if err := list.Read(ctx, f); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func printImported(out io.Writer, s pricelist.Summary) {
	var counts []string
	for _, p := range catalog.Prices {
		counts = append(counts, fmt.Sprintf("%d %s", s.Prices[p], p))
	}
	fmt.Fprintf(out, "Imported the prices of %s in %s: %s.\n",
		display.Plural(s.Types, "machine type"), s.Region, strings.Join(counts, ", "))
	if s.Unknown > 0 {
		fmt.Fprintf(out, "Skipped %s that the catalogs lack; --catalog adds your own.\n", display.Plural(s.Unknown, "type"))
	}
}

/** The fields of the forms for import and export. */
import { type ReactNode, useId } from "react";
import { FIELD_LABELS } from "./page-messages.ts";

/** The form values, keyed by CLI flag. An empty field is an omitted flag. */
export type FieldValues = Readonly<Record<string, string | undefined>>;
export type TransferFormState = {
  readonly values: FieldValues;
  readonly change: (name: string, value: string) => void;
};

type TransferFieldProps = {
  readonly form: TransferFormState;
  readonly name: string;
  /** The label of the field; by default the label that stands for its flag. */
  readonly label?: string;
  readonly hint?: string;
  /** Describes the default that applies if the field is empty. */
  readonly placeholder?: string | undefined;
  /** The allowed values. */
  readonly choices?: readonly string[];
  /** Autocomplete values. */
  readonly suggestions?: readonly string[];
};

export function TransferField({
  form,
  name,
  label,
  hint,
  placeholder,
  choices,
  suggestions,
}: TransferFieldProps): ReactNode {
  const id = useId();
  const labels: FieldValues = FIELD_LABELS;
  const shared = {
    id,
    value: form.values[name] ?? "",
    "aria-describedby": hint === undefined ? undefined : `${id}-hint`,
    onChange: ({ target }: { readonly target: { readonly value: string } }) => {
      form.change(name, target.value);
    },
  };
  return (
    <div className="tw-field tw-transfer__field">
      <label htmlFor={id}>{label ?? labels[name]}</label>
      {choices === undefined ? (
        <input
          {...shared}
          placeholder={placeholder}
          list={suggestions && `${id}-offers`}
          autoComplete="off"
          spellCheck={false}
          maxLength={1_024}
        />
      ) : (
        <select {...shared}>
          {placeholder !== undefined && <option value="">{placeholder}</option>}
          {choices.map((choice) => (
            <option key={choice}>{choice}</option>
          ))}
        </select>
      )}
      {suggestions && (
        <datalist id={`${id}-offers`}>
          {suggestions.map((suggestion) => (
            <option key={suggestion} value={suggestion} />
          ))}
        </datalist>
      )}
      {hint !== undefined && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

type TransferRadiosProps = {
  readonly form: TransferFormState;
  readonly name: string;
  readonly legend: string;
  readonly options: readonly (readonly [value: string, label: string, description: string])[];
};

export function TransferRadios({ form, name, legend, options }: TransferRadiosProps): ReactNode {
  return (
    <fieldset className="tw-transfer__radios">
      <legend>{legend}</legend>
      {options.map(([value, label, description]) => (
        <label key={value} className="tw-choice">
          <input
            type="radio"
            name={name}
            checked={form.values[name] === value}
            onChange={() => {
              form.change(name, value);
            }}
          />
          <span>
            <b>{label}</b>. {description}
          </span>
        </label>
      ))}
    </fieldset>
  );
}

type FileFieldProps = {
  readonly label: string;
  readonly hint: string;
  readonly isMultiple?: boolean;
  readonly onChoose: (files: readonly File[]) => void;
};

export function FileField({ label, hint, isMultiple = false, onChoose }: FileFieldProps): ReactNode {
  const id = useId();
  return (
    <div className="tw-field tw-transfer__field">
      <label htmlFor={id}>{label}</label>
      <input
        id={id}
        type="file"
        multiple={isMultiple}
        aria-describedby={`${id}-hint`}
        onChange={({ target }) => {
          onChoose([...(target.files ?? [])]);
        }}
      />
      <small id={`${id}-hint`}>{hint}</small>
    </div>
  );
}

/** The fields for the pod that holds a volume while it is copied. */
export function PodFields({ form }: { readonly form: TransferFormState }): ReactNode {
  return (
    <div className="tw-form__pair">
      <TransferField form={form} name="image" placeholder="the operator's" hint="For the pod that opens the volume." />
      <TransferField form={form} name="pull-secret" hint="If that pod's image is in a private registry." />
    </div>
  );
}

/** The fields of these names that are not empty. */
export function pickNonEmpty<Name extends string>(
  values: FieldValues,
  names: readonly Name[],
): Partial<Record<Name, string>> {
  const entries = names.map((name) => [name, values[name]?.trim() ?? ""]);
  return Object.fromEntries(entries.filter(([, value]) => value !== "")) as Partial<Record<Name, string>>;
}

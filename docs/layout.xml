<doxygenlayout version="1.0">
  <!-- The page of a class or header starts with its description. All other pages keep Doxygen's default layout. -->
  <class>
    <includes visible="yes"/>
    <inheritancegraph visible="yes"/>
    <detaileddescription title="Description"/>
    <memberdecl>
      <nestedclasses visible="yes"/>
      <publictypes/>
      <publicstaticmethods/>
      <publicmethods/>
      <publicattributes/>
      <publicstaticattributes/>
      <protectedtypes/>
      <protectedmethods/>
      <protectedattributes/>
      <friends/>
      <membergroups visible="yes"/>
    </memberdecl>
    <memberdef>
      <typedefs/>
      <enums/>
      <constructors/>
      <functions/>
      <related/>
      <variables/>
    </memberdef>
  </class>
  <file>
    <detaileddescription title="Description"/>
    <includes visible="yes"/>
    <memberdecl>
      <classes visible="yes"/>
      <concepts visible="yes"/>
      <defines/>
      <typedefs/>
      <enums/>
      <functions/>
      <variables/>
    </memberdecl>
    <memberdef>
      <defines/>
      <typedefs/>
      <enums/>
      <functions/>
      <variables/>
    </memberdef>
  </file>
</doxygenlayout>
